import type { KeyOperation, KeyReport } from "../../../src/base/cluster/key-report.ts";
import type { Bytes } from "../../../src/base/units.ts";
import { seconds } from "../../../src/base/units.ts";
import { Keyring } from "../../../src/wire/keyring.ts";
import { type ClusterNode, type NodeOptions, SerfCluster } from "./serf-cluster.ts";

/** A node and its keyring. The keyring is undefined if encryption is disabled. */
export interface KeyringNode {
  readonly node: ClusterNode;
  readonly keyring: Keyring | undefined;
}

/** A simulated cluster in which every node has its own keyring. */
export class EncryptedCluster {
  readonly cluster = new SerfCluster();
  readonly holders: KeyringNode[] = [];

  /** Starts a node with `keys` (empty to disable encryption) and joins it to the first node. */
  add(name: string, keys: readonly Bytes[], options: NodeOptions = {}): KeyringNode {
    const keyring = keys.length === 0 ? undefined : new Keyring(keys);
    const holder = { keyring, node: this.cluster.add(name, { ...options, keyring }) };
    this.holders.push(holder);
    const first = this.holders[0];
    if (first !== undefined && first !== holder) this.cluster.join(holder.node, first.node);
    this.cluster.run(seconds(5));
    return holder;
  }

  /** The keys of each node, primary first. */
  get keyrings(): (readonly Bytes[])[] {
    return this.holders.map(({ keyring }) => keyring?.keys() ?? []);
  }

  /** Starts a key operation on the first node. `report` is set when the operation completes. */
  startKeyOperation(operation: KeyOperation, key?: Bytes): { report: KeyReport | undefined } {
    const { node } = this.holders[0] as KeyringNode;
    const result: { report: KeyReport | undefined } = { report: undefined };
    node.serf.keys(this.cluster.now, operation, key, (report) => {
      result.report = report;
    });
    this.cluster.flush(node);
    return result;
  }

  /** Runs a key operation on the first node to completion. */
  runKeyOperation(operation: KeyOperation, key?: Bytes): KeyReport {
    const result = this.startKeyOperation(operation, key);
    this.cluster.run(seconds(4));
    if (result.report === undefined) throw new Error("the key operation did not complete");
    return result.report;
  }
}
