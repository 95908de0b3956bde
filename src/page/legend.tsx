import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { StatusIcon } from "./inline.tsx";
import { type DisplayStatus, displayStatuses } from "./members.ts";

const statusDescriptions: Readonly<Record<DisplayStatus, string>> = {
  alive: "Responds to direct or indirect probes.",
  suspected:
    "Did not respond to a probe. The member will be marked as failed unless it refutes the suspicion in time.",
  failed: "Stopped responding. By default, agents attempt to reconnect for 24 hours.",
  failing:
    "Alive, but its application has stopped passing its readiness checks. It gets traffic only if no server is ready or slow.",
  slow: "Alive, but its application responds late. It gets traffic only if most servers are slow.",
  unready: "Alive, but its application is not passing its readiness checks.",
  draining: "Alive, but receives no new requests. In-flight requests are allowed to complete.",
  out: "All in-flight requests through this agent's load balancers have completed.",
  maintenance: "Alive, but out of rotation until you run gossipd ready.",
  leaving: "In the process of leaving the cluster gracefully.",
  left: "Left the cluster, because it was shut down or its application exited.",
};

const shortcuts: readonly (readonly [string, string])[] = [
  ["/", "Search by name, address or tag, such as role=web"],
  ["Enter", "Open the result of the search"],
  ["← → ↑ ↓", "Select a member"],
  ["Home End", "Select the first or last member"],
  ["Tab", "Move to the next control"],
  ["Esc", "Close the details or clear the search"],
  ["?", "Show this legend"],
];

/** A dialog that explains the status icons and keyboard shortcuts. */
export function LegendDialog({ onClose }: { onClose: () => void }): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current?.showModal(), []);
  const close = () => dialog.current?.close();
  return (
    // biome-ignore lint/a11y/useKeyWithClickEvents: Esc already closes the dialog
    <dialog
      ref={dialog}
      aria-labelledby="legend"
      onClose={onClose}
      onClick={(event) => {
        if (event.target === dialog.current) close();
      }}
    >
      <header>
        <h2 id="legend">Legend</h2>
        <button type="button" class="quiet" aria-label="Close" onClick={close}>
          ✕
        </button>
      </header>
      <dl class="signs">
        {displayStatuses.map((status) => (
          <>
            <dt>
              <StatusIcon status={status} /> {status}
            </dt>
            <dd>{statusDescriptions[status]}</dd>
          </>
        ))}
      </dl>
      <dl class="keys">
        {shortcuts.map(([key, description]) => (
          <>
            <dt>
              {key.split(" ").map((keyName) => (
                <kbd key={keyName}>{keyName}</kbd>
              ))}
            </dt>
            <dd>{description}</dd>
          </>
        ))}
      </dl>
    </dialog>
  );
}
