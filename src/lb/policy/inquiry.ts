import type { PoolConfig } from "../config/config.js";
import type { Endpoint } from "./backends.js";
import {
  keyOfQuestion,
  type ProbeAnswer,
  type ProbeAnswers,
  type ProbeQuestion,
} from "./decision.js";
import type { PoolEntry } from "./pool-entries.js";

/**
 * What is at the address of a member that the group calls failed.
 *
 * `silent`: nothing; it is dead, and its address is nobody's from now on. `stranger`: something answers, but not as its
 * service did, or after a silence without its agent: another container has the address. `service`: its service answers
 * as ever, as far as that can be told: gossip may have failed, or its agent alone, not the member.
 */
export type Trace = "unknown" | "silent" | "stranger" | "service";

/** What one pool asks in one decision. */
export class ServiceInquiry {
  readonly #pool: PoolConfig;
  readonly #probes: ProbeAnswers;
  readonly #questions = new Map<string, ProbeQuestion>();

  constructor(pool: PoolConfig, probes: ProbeAnswers) {
    this.#pool = pool;
    this.#probes = probes;
  }

  get questions(): readonly ProbeQuestion[] {
    return [...this.#questions.values()];
  }

  /** Whether the service there answers; unknown if the pool has no probe. */
  service({ ip, port }: Pick<Endpoint, "ip" | "port">): ProbeAnswer {
    const { name, probe } = this.#pool;
    return probe === undefined ? "unknown" : this.#ask({ pool: name, ip, port, probe });
  }

  /** The same, where one yes is enough: the service is not asked again after it. */
  serviceOnce({ ip, port }: Pick<Endpoint, "ip" | "port">): ProbeAnswer {
    const { name, probe } = this.#pool;
    const known = probe && this.#probes.answer({ pool: name, ip, port, probe });
    return known === "yes" ? known : this.service({ ip, port });
  }

  /** What tells the service there from others; undefined: nothing that is known. */
  mark({ ip, port }: Pick<Endpoint, "ip" | "port">): string | undefined {
    const { name, probe } = this.#pool;
    return (probe && this.#probes.mark?.({ pool: name, ip, port, probe })) || undefined;
  }

  /** `agentPort`: where the agent listens at the same address, if that is known. */
  trace({ endpoint, loss, mark }: PoolEntry, agentPort: number | undefined): Trace {
    const answer = this.service(endpoint);
    if (answer !== "yes") return answer === "no" ? "silent" : "unknown";
    const found = this.mark(endpoint);
    if (mark !== undefined && found !== undefined && mark !== found) return "stranger";
    const { probe } = this.#pool;
    if (loss?.silent !== true || agentPort === undefined || probe === undefined) return "service";
    const agent = { ip: endpoint.ip, port: agentPort, probe: { ...probe, path: undefined } };
    return this.#ask({ ...agent, refusal: true }) === "no" ? "stranger" : "service";
  }

  #ask(question: ProbeQuestion): ProbeAnswer {
    this.#questions.set(keyOfQuestion(question), question);
    return this.#probes.answer(question);
  }
}
