import { OperatorError } from "../../base/errors.js";
import type { RpcQueryParams, RpcQueryReply } from "../../rpc/api.js";
import type { QueryRequest } from "../../rpc/ask-members.js";
import type { RpcClient } from "../../rpc/client.js";
import { checkRelayFactor } from "../../rpc/messages.js";
import { parseTagPairs } from "../argv.js";
import { aliveNames, membersOf, sendQuery } from "../asking.js";
import type { Command, Terminal } from "../command.js";
import { escapeControls, formatOption, toJson, toObject } from "../output.js";
import { clientFlags, unlessInterrupted, withAgent } from "../rpc-options.js";
import { nameAndPayload } from "./event.js";

const newline = "\n".charCodeAt(0);

export const queryCommand: Command = {
  name: "query",
  usage: "[options] NAME [PAYLOAD]",
  about:
    "Asks the members a question and shows what their handlers of query:NAME answer, until the time is over. That nobody answers is no error.",
  options: clientFlags({
    "-format FORMAT": formatOption,
    "-node NAME...": { value: "member", help: "Ask only members of this name." },
    "-tag KEY=REGEXP...":
      "Ask only members with a tag KEY that matches. Unlike that of members, the pattern may match a part of the text.",
    "-timeout DURATION":
      "How long answers are taken: 15s, 500ms. By default as long as a cluster of that size needs, 3.2s with up to 9 members.",
    "-no-ack": "Do not have the members confirm that they were asked.",
    "-relay-factor COUNT": "Have each answer sent through so many other members as well, 0 to 255.",
    "-early":
      "End as soon as every live member that was asked has responded. Members without a handler for the query never do. Not in Serf.",
  }),
  tail: "payload",
  run: async (args, terminal) => {
    const filterTags = parseTagPairs(args.texts("tag"));
    const { name, payload } = await nameAndPayload(queryCommand, args, terminal);
    const relayFactor = args.integer("relay-factor") ?? 0;
    checkRelayFactor(relayFactor);
    const question: RpcQueryParams = {
      name,
      payload,
      filterNodes: args.texts("node"),
      filterTags,
      requestAck: !args.isOn("no-ack"),
      relayFactor,
      timeout: args.duration("timeout"),
    };
    const format = args.text("format") ?? "text";
    return await withAgent(args, terminal, async (agent) => {
      if (!["text", "json"].includes(format)) throw new OperatorError(`Invalid format: ${format}`);
      const ask = format === "json" ? askForJson : askForText;
      return await unlessInterrupted(terminal, async () => {
        const awaited = args.isOn("early") ? await namesOfAsked(agent, question) : undefined;
        await ask(agent, { ...question, awaited }, terminal);
        return 0;
      });
    });
  },
};

/** Returns the names of the alive members that match the query's filters. */
async function namesOfAsked(agent: RpcClient, question: RpcQueryParams): Promise<string[]> {
  // Member filters are anchored but query filters are not, so pad each pattern.
  const tags = new Map(
    [...question.filterTags].map(([key, pattern]) => [key, `[\\s\\S]*(?:${pattern})[\\s\\S]*`]),
  );
  const members = await membersOf(agent, { name: "", status: "alive", tags });
  const nodes = question.filterNodes;
  return aliveNames(members).filter((name) => nodes.length === 0 || nodes.includes(name));
}

/** Prints each ack and response as it arrives, followed by the totals. */
async function askForText(
  agent: RpcClient,
  inquiry: QueryRequest,
  terminal: Terminal,
): Promise<void> {
  const counts = { ack: 0, response: 0 };
  const begin = (): void => terminal.out(`Query '${inquiry.name}' dispatched\n`);
  const take = (answer: RpcQueryReply): void => {
    counts[answer.kind] += 1;
    terminal.out(answerLine(answer));
  };
  await sendQuery(agent, inquiry, take, begin);
  if (inquiry.requestAck) terminal.out(`Total Acks: ${counts.ack}\n`);
  terminal.out(`Total Responses: ${counts.response}\n`);
}

/** Formats a reply. The payload is printed verbatim, with a newline appended if it has none. */
function answerLine(answer: RpcQueryReply): string | Buffer {
  const from = escapeControls(answer.from);
  if (answer.kind === "ack") return `Ack from '${from}'\n`;
  const end = Buffer.from(answer.payload.at(-1) === newline ? "" : "\n");
  return Buffer.concat([Buffer.from(`Response from '${from}': `), answer.payload, end]);
}

/**
 * Buffers the replies, which are bounded by the cluster size, and prints them as one JSON object.
 */
async function askForJson(
  agent: RpcClient,
  inquiry: QueryRequest,
  terminal: Terminal,
): Promise<void> {
  const acks: string[] = [];
  const responses = new Map<string, string>();
  await sendQuery(agent, inquiry, (answer) => {
    if (answer.kind === "ack") acks.push(answer.from);
    else responses.set(answer.from, Buffer.from(answer.payload).toString());
  });
  const answers = { Acks: acks.length === 0 ? null : acks, Responses: toObject(responses) };
  terminal.out(`${toJson(answers)}\n`);
}
