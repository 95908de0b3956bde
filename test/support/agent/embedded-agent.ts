import { onTestFinished } from "vitest";
import { gossipPort } from "../harness/agent-process.ts";
import { freshIp } from "../harness/loopback.ts";
// Imported eagerly so that the first test that starts an agent does not pay for the lazy import.
import "../../../src/lib/embedded.ts";
import { Agent, type AgentOptions } from "../../../src/lib/index.ts";

/** Starts an embedded agent on a unique loopback address and stops it when the test finishes. */
export async function startEmbeddedAgent(options: AgentOptions = {}): Promise<Agent> {
  const ip = freshIp();
  const agent = await Agent.start({
    name: ip,
    bind: `${ip}:${gossipPort}`,
    profile: "local",
    ...options,
  });
  onTestFinished(() => agent.stop());
  return agent;
}

/** Returns the address at which other agents can join this one. */
export function getGossipAddress({ self }: Agent): string {
  return `${self.address}:${self.port}`;
}
