import type { Address } from "../../base/cluster/address.js";
import type { Instant } from "../../base/units.js";

/** The states of an address that the host has not lost. */
type HeldAddressState =
  /** The operator chose it. `isLocal` is false until the host is seen to have it, as behind NAT. */
  | { readonly name: "configured"; readonly isLocal: boolean }
  /** The agent chose it, and no member on another host is known to have reached it. */
  | { readonly name: "guessed" }
  /** The agent chose it, and a member on another host has sent an ack to it. */
  | { readonly name: "reached" };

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
  /** The agent advertises another address. */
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
    case "move":
      // With `-iface`, the operator's choice also covers the interface's next address.
      return state.name === "configured" ? state : { name: "guessed" };
  }
}
