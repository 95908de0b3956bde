/** An action applied to one node. */
export type NodeAction =
  | { readonly kind: "join"; readonly node: string }
  | { readonly kind: "join elsewhere"; readonly node: string }
  | { readonly kind: "leave"; readonly node: string }
  | { readonly kind: "crash"; readonly node: string }
  /** Kills and restarts only the agent. The web server keeps running. */
  | { readonly kind: "restart agent"; readonly node: string }
  | { readonly kind: "weigh"; readonly node: string; readonly weight: number }
  /** Enters or leaves maintenance by setting a tag. */
  | { readonly kind: "maintain"; readonly node: string }
  | { readonly kind: "make ready"; readonly node: string };

/** The expected state of a node after the actions so far. */
export interface PlannedNode {
  readonly up: boolean;
  readonly weight: number;
  readonly inMaintenance: boolean;
}

const down: PlannedNode = { up: false, weight: 100, inMaintenance: false };

/** Minimum number of nodes that stay up and ready. */
const minReadyNodes = 2;

/**
 * Generates a valid sequence of `count` random actions, starting with the nodes in `up` running.
 * Also returns the expected final state.
 */
export function planActions(
  { names, up, count }: { names: readonly string[]; up: readonly string[]; count: number },
  randomInt: (limit: number) => number,
): { readonly actions: readonly NodeAction[]; readonly nodes: ReadonlyMap<string, PlannedNode> } {
  const nodes = new Map<string, PlannedNode>(
    names.map((name) => [name, { ...down, up: up.includes(name) }]),
  );
  const actions: NodeAction[] = [];
  while (actions.length < count) {
    const name = names[randomInt(names.length)] as string;
    const node = nodes.get(name) ?? down;
    const ready = [...nodes.values()].filter(
      ({ up, inMaintenance }) => up && !inMaintenance,
    ).length;
    const choices = validActions(name, node, ready, 1 + randomInt(256));
    const choice = choices[randomInt(choices.length)];
    if (choice === undefined) continue;
    actions.push(choice);
    nodes.set(name, applyAction(choice, node));
  }
  return { actions, nodes };
}

function validActions(
  node: string,
  state: PlannedNode,
  ready: number,
  weight: number,
): NodeAction[] {
  if (!state.up)
    return [
      { kind: "join", node },
      { kind: "join elsewhere", node },
    ];
  const actions: NodeAction[] = [
    { kind: "restart agent", node },
    { kind: "weigh", node, weight },
  ];
  if (state.inMaintenance) actions.push({ kind: "make ready", node });
  else if (ready > minReadyNodes) actions.push({ kind: "maintain", node });
  if (state.inMaintenance || ready > minReadyNodes)
    actions.push({ kind: "leave", node }, { kind: "crash", node });
  return actions;
}

function applyAction(action: NodeAction, node: PlannedNode): PlannedNode {
  switch (action.kind) {
    case "join":
    case "join elsewhere":
      return { ...down, up: true };
    case "leave":
    case "crash":
      return down;
    // Tags that were set at runtime do not survive a restart.
    case "restart agent":
      return { ...down, up: true };
    case "weigh":
      return { ...node, weight: action.weight };
    case "maintain":
      return { ...node, inMaintenance: true };
    case "make ready":
      return { ...node, inMaintenance: false };
  }
}
