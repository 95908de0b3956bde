import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { StandingIcon } from "./inline.js";
import { type ShownStatus, standings } from "./members.js";

const meanings: Readonly<Record<ShownStatus, string>> = {
  alive: "answers this agent, or others say that it answers them",
  suspected: "does not answer; unless it does within seconds, it counts as failed",
  leaving: "said that it leaves, and tells the others",
  left: "left on purpose",
  failed: "did not answer; the agents try to reach it for a day",
};

const keys: readonly (readonly [string, string])[] = [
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
        {standings.map((standing) => (
          <>
            <dt>
              <StandingIcon standing={standing} /> {standing}
            </dt>
            <dd>{meanings[standing]}</dd>
          </>
        ))}
      </dl>
      <dl class="keys">
        {keys.map(([key, what]) => (
          <>
            <dt>
              {key.split(" ").map((one) => (
                <kbd key={one}>{one}</kbd>
              ))}
            </dt>
            <dd>{what}</dd>
          </>
        ))}
      </dl>
    </dialog>
  );
}
