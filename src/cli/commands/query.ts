import { OperatorError } from "../../base/errors.js";
import type { QueryAnswer, RpcQuestion } from "../../rpc/api.js";
import { askMembers } from "../../rpc/ask-members.js";
import type { RpcClient } from "../../rpc/client.js";
import { parseTagPairs } from "../argv.js";
import { type Arguments, type Command, flags, type Terminal } from "../command.js";
import { escapeControls, formatOption, toJson, toObject } from "../output.js";
import { introduce, rpcOptions, unlessInterrupted, withAgent } from "../rpc-options.js";
import { nameAndPayload } from "./event.js";

/** The field of the protocol is of one byte. */
const maxRelays = 255;

/** How the answers to a query are shown. */
interface QueryReport {
  /** The agent has taken the query. Called again, it does nothing. */
  begin(): void;
  take(answer: QueryAnswer): void;
  /** No more answers come. */
  conclude(): void;
}

const newline = "\n".charCodeAt(0);

export const queryCommand: Command = {
  name: "query",
  usage: "[options] NAME [PAYLOAD]",
  about:
    "Asks the members a question and shows what their handlers of query:NAME answer, until the time is over. That nobody answers is no error.",
  options: [
    formatOption,
    ...flags({
      "-node NAME...": { value: "member", help: "Ask only members of this name." },
      "-tag KEY=REGEXP...":
        "Ask only members with a tag KEY that matches. Unlike that of members, the pattern may match a part of the text.",
      "-timeout DURATION":
        "How long answers are taken: 15s, 500ms. By default as long as a cluster of that size needs, 3.2s with up to 9 members.",
      "-no-ack": "Do not have the members confirm that they were asked.",
      "-relay-factor COUNT":
        "Have each answer sent through so many other members as well, 0 to 255.",
      "-early":
        "End as soon as every live member that was asked has responded. Members without a handler for the query never do. Not in Serf.",
    }),
    ...rpcOptions,
  ],
  tail: "payload",
  run: async (args, terminal) => {
    const filterTags = parseTagPairs(args.texts("tag"));
    const { name, payload } = await nameAndPayload(queryCommand, args, terminal);
    const relayFactor = args.integer("relay-factor") ?? 0;
    if (relayFactor < 0 || relayFactor > maxRelays) {
      throw new OperatorError(`Relay factor must be between 0 and ${maxRelays}`);
    }
    const question: RpcQuestion = {
      name,
      payload,
      filterNodes: args.texts("node"),
      filterTags,
      requestAck: !args.isOn("no-ack"),
      relayFactor,
      timeout: args.duration("timeout"),
    };
    const early = args.isOn("early");
    return await withAgent(args, terminal, async (agent) => {
      const report = reportFor(args, question, terminal);
      return await unlessInterrupted(terminal, async () => {
        await ask(agent, question, early, report);
        return 0;
      });
    });
  },
};

function reportFor(args: Arguments, question: RpcQuestion, terminal: Terminal): QueryReport {
  const format = args.text("format") ?? "text";
  if (format === "json") return new JsonReport(terminal);
  if (format === "text") return new TextReport(terminal, question.name, question.requestAck);
  throw new OperatorError(`Invalid format: ${format}`);
}

async function ask(
  agent: RpcClient,
  question: RpcQuestion,
  early: boolean,
  report: QueryReport,
): Promise<void> {
  const awaited = early ? await namesOfAsked(agent, question) : undefined;
  await introduce("Error sending query", () =>
    askMembers(
      agent,
      { ...question, awaited },
      (answer) => report.take(answer),
      () => report.begin(),
    ),
  );
  report.conclude();
}

/** The live members that the filters of `question` let through. */
async function namesOfAsked(agent: RpcClient, question: RpcQuestion): Promise<string[]> {
  // The agent matches the whole text, a query any part of it.
  const tags = new Map(
    [...question.filterTags].map(([key, pattern]) => [key, `[\\s\\S]*(?:${pattern})[\\s\\S]*`]),
  );
  const filter = { name: "", status: "alive", tags };
  const members = await introduce("Error retrieving members", () => agent.membersFiltered(filter));
  const nodes = question.filterNodes;
  return members
    .map(({ name }) => name)
    .filter((name) => nodes.length === 0 || nodes.includes(name));
}

/** One line for each answer, as it comes in, and the counts at the end. */
class TextReport implements QueryReport {
  readonly #terminal: Terminal;
  readonly #name: string;
  readonly #countAcks: boolean;
  #begun = false;
  #acks = 0;
  #responses = 0;

  constructor(terminal: Terminal, name: string, countAcks: boolean) {
    this.#terminal = terminal;
    this.#name = name;
    this.#countAcks = countAcks;
  }

  begin(): void {
    if (!this.#begun) this.#terminal.out(`Query '${this.#name}' dispatched\n`);
    this.#begun = true;
  }

  /** A payload is shown as it is, but for one line end after it. */
  take(answer: QueryAnswer): void {
    // The first answers can be here before the agent's own is known to be.
    this.begin();
    const from = escapeControls(answer.from);
    if (answer.kind === "ack") {
      this.#acks += 1;
      this.#terminal.out(`Ack from '${from}'\n`);
      return;
    }
    this.#responses += 1;
    const { payload } = answer;
    const text = payload.at(-1) === newline ? payload.subarray(0, -1) : payload;
    this.#terminal.out(Buffer.concat([Buffer.from(`Response from '${from}': `), text, lineEnd]));
  }

  conclude(): void {
    if (this.#countAcks) this.#terminal.out(`Total Acks: ${this.#acks}\n`);
    this.#terminal.out(`Total Responses: ${this.#responses}\n`);
  }
}

const lineEnd = Buffer.of(newline);

/** One object at the end. */
class JsonReport implements QueryReport {
  readonly #terminal: Terminal;
  /** At most as many as the cluster has members. */
  readonly #acks: string[] = [];
  readonly #responses = new Map<string, string>();

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  begin(): void {}

  take(answer: QueryAnswer): void {
    if (answer.kind === "ack") this.#acks.push(answer.from);
    else this.#responses.set(answer.from, Buffer.from(answer.payload).toString());
  }

  conclude(): void {
    const acks = this.#acks.length === 0 ? null : this.#acks;
    this.#terminal.out(`${toJson({ Acks: acks, Responses: toObject(this.#responses) })}\n`);
  }
}
