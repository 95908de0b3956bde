import type { Address } from "../../../base/cluster/address.ts";
import type { Bytes, Instant } from "../../../base/units.ts";

/** The states of an address that the host has not lost. */
type HeldAddressState =
  /** The operator chose it. `isLocal` is false until the host is seen to have it, as behind NAT. */
  | { readonly name: "configured"; readonly isLocal: boolean }
  /** The agent chose it, and no member on another host is known to have reached it. */
  | { readonly name: "guessed" }
  /**
   * The agent chose it, and a member on another host has sent an ack to it. If it has replaced a
   * guess, the agent may return to that once, because its first contact may have been an outsider.
   */
  | { readonly name: "reached"; readonly replacedGuess?: Bytes };

/** What is known about the advertised address. `AddressMonitor` owns the state. */
export type AddressState =
  | HeldAddressState
  /** The host had the address, but no longer has it. */
  | {
      readonly name: "lost";
      readonly since: Instant;
      /** The state that applies again if the address comes back. */
      readonly previous: HeldAddressState;
      /** The address that the host has instead of a configured one. */
      readonly successor: Address | undefined;
    };

export type AddressEvent =
  /** The host has the address. */
  | { readonly kind: "find" }
  /** The host does not have the address. */
  | { readonly kind: "lose"; readonly at: Instant; readonly successor?: Address }
  /** A member on another host has sent an ack to the address. */
  | { readonly kind: "reach" }
  /** The agent gives up the address `from` for one that it has verified. */
  | { readonly kind: "correct"; readonly from: Bytes }
  /** The agent advertises another address, which it has not verified. */
  | { readonly kind: "move" };

export function getNextAddressState(state: AddressState, event: AddressEvent): AddressState {
  switch (event.kind) {
    case "find":
      if (state.name === "lost") return state.previous;
      return state.name === "configured" ? { ...state, isLocal: true } : state;
    case "lose":
      if (state.name === "lost") return state;
      return { name: "lost", since: event.at, previous: state, successor: event.successor };
    case "reach":
      return state.name === "guessed" ? { name: "reached" } : state;
    case "correct":
      if (state.name !== "guessed") return { name: "reached" };
      return { name: "reached", replacedGuess: event.from };
    case "move":
      // With `-iface`, the operator's choice also covers the interface's next address.
      return state.name === "configured" ? state : { name: "guessed" };
  }
}

/** Returns the guess to which the agent may still return. */
export function getReplacedGuess(state: AddressState): Bytes | undefined {
  return state.name === "reached" ? state.replacedGuess : undefined;
}
