import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { StatusIcon } from "./inline.js";
import { type DisplayStatus, displayStatuses } from "./members.js";

const statusDescriptions: Readonly<Record<DisplayStatus, string>> = {
  alive: "answers this agent, or others say that it answers them",
  suspected: "does not answer; unless it does within seconds, it counts as failed",
  leaving: "said that it leaves, and tells the others",
  left: "left on purpose",
  failed: "did not answer; the agents try to reach it for a day",
};

const shortcuts: readonly (readonly [string, string])[] = [
  ["/", "search: name, address or tag, as role=web"],
  ["← → ↑ ↓", "choose a member"],
  ["Home End", "the first and the last one"],
  ["Tab", "from part to part"],
  ["Esc", "close, or end the search"],
  ["?", "this legend"],
];

/** A dialog that explains the status icons and keyboard shortcuts. */
export function Legend({ onClose }: { onClose: () => void }): JSX.Element {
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
