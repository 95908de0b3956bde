import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import { isLoopbackAddress } from "../base/cluster/ip-ranges.ts";
import { shellQuoteIfNeeded } from "../base/text/shell-words.ts";
import type { LocalAgentInfo } from "../observe/member-info.ts";

/** A command to copy, with where to run it and any prerequisites. */
export interface SuggestedCommand {
  readonly where: string;
  readonly command: string;
  readonly hints: readonly string[];
}

type AgentInfo = Pick<
  LocalAgentInfo,
  "address" | "encrypted" | "encryptionTransition" | "name" | "profile" | "rpc" | "rpcAuth"
>;

/**
 * Returns the `gossipd why` command for a member, or undefined if the agent has RPC disabled or the
 * name cannot safely be used as a command-line argument.
 */
export function suggestWhyCommand(agent: AgentInfo, member: string): SuggestedCommand | undefined {
  return /^-|\p{C}/u.test(member) ? undefined : suggestRpcCommand(agent, "why", member);
}

/** Returns the command that repeats a handler's run, or undefined if the agent has RPC disabled. */
export function suggestRerunCommand(agent: AgentInfo, runId: number): SuggestedCommand | undefined {
  return suggestRpcCommand(agent, "handlers rerun", String(runId));
}

function suggestRpcCommand(
  { name, rpc, rpcAuth }: AgentInfo,
  command: string,
  argument: string,
): SuggestedCommand | undefined {
  if (rpc === "") return undefined;
  const address = rpc === "127.0.0.1:7373" ? "" : ` -rpc-addr=${shellQuoteIfNeeded(rpc)}`;
  return {
    where: isLoopbackAddress(rpc)
      ? `Run on the same host as ${name}:`
      : `Run on a host that can reach ${rpc}:`,
    command: `gossipd ${command}${address} ${shellQuoteIfNeeded(argument)}`,
    hints: rpcAuth ? ["This agent requires an RPC token. Set SERF_RPC_AUTH first."] : [],
  };
}

/** Returns the command with which another agent can join this one. */
export function suggestJoinCommand({
  address,
  encrypted,
  encryptionTransition,
  profile,
  rpc,
}: AgentInfo): SuggestedCommand {
  const profileFlag = profile === "lan" ? "" : ` -profile=${shellQuoteIfNeeded(profile)}`;
  const keyHints = encrypted
    ? ["Gossip is encrypted. Set GOSSIPD_ENCRYPT_KEY to the cluster's key first."]
    : [];
  if (encryptionTransition)
    keyHints.push(
      "Encryption is not enforced yet. Use the same key and encrypt_verify settings as this agent.",
    );
  if (!isLoopbackAddress(address)) {
    return {
      where: "Run on another host:",
      command: `gossipd agent${profileFlag} -join=${shellQuoteIfNeeded(address)}`,
      hints: [...keyHints, `That host must be able to reach ${address} over both UDP and TCP.`],
    };
  }
  const rpcAddress = incrementPort(rpc === "" ? "127.0.0.1:7373" : rpc);
  return {
    where: "Run in another terminal on the same host:",
    command: `gossipd agent -node=second${profileFlag} -bind=${shellQuoteIfNeeded(incrementPort(address))} -rpc-addr=${shellQuoteIfNeeded(rpcAddress)} -join=${shellQuoteIfNeeded(address)}`,
    hints: [
      ...keyHints,
      `${address} is a loopback address. To let other hosts join, restart this agent with -bind set to a routable address.`,
    ],
  };
}

/** Returns the same address with the port increased by one. */
function incrementPort(address: string): string {
  return address.replace(/\d+$/, (port) => String(Number(port) + 1));
}

/** Renders a command with a copy button. */
export function CopyableCommand({ suggestion }: { suggestion: SuggestedCommand }): JSX.Element {
  const codeRef = useRef<HTMLElement>(null);
  const [copied, setCopied] = useState("");
  const { where, command, hints } = suggestion;
  const copy = () => {
    if (codeRef.current === null) return;
    // The Clipboard API is not available to pages served over plain HTTP.
    getSelection()?.selectAllChildren(codeRef.current);
    if (document.execCommand("copy")) setCopied(command);
  };
  return (
    <div class="command">
      <p>{where}</p>
      <div>
        <code ref={codeRef}>{command}</code>
        <button type="button" class="quiet" onClick={copy}>
          {copied === command ? "Copied" : "Copy"}
        </button>
      </div>
      {hints.map((hint) => (
        <p key={hint}>{hint}</p>
      ))}
    </div>
  );
}
