import { canonicalIp } from "../../base/address.js";
import type { Manner } from "../probe.js";
import { type ConfigText, type Directive, directivesOf, type Section } from "./config-text.js";

/** A server of the file, of gossipd or of its owner. */
export interface ConfigServer {
  /** Of its file, from 1. */
  readonly line: number;
  readonly backend: string;
  readonly name: string;
  /** As it is written, without brackets: an address or a name. */
  readonly host: string;
  /** In its canonical form; undefined if {@link host} is a name. */
  readonly ip: string | undefined;
  /** 0 if there is none: then it is the one that the client asked for. */
  readonly port: number;
  readonly weight: number | undefined;
  /** HAProxy's own checks, each needing a file descriptor. */
  readonly checked: boolean;
  readonly agentChecked: boolean;
  readonly disabled: boolean;
}

/** Of one `server-template`; more are not looked at. */
const mostOfTemplate = 10_000;

/** Every server of the file, with what it has from `default-server` lines before it. */
export function serversOf(config: ConfigText): readonly ConfigServer[] {
  return config.backends.flatMap((section) => {
    let defaults = defaultServerWords(section.defaults);
    return section.directives.flatMap((directive) => {
      const [keyword, ...words] = directive.words;
      if (keyword === "default-server") defaults = [...defaults, ...words];
      return serversOfLine(section, directive, defaults);
    });
  });
}

/** What the `default-server` lines of a section say. */
export function defaultServerWords(section: Section | undefined): readonly string[] {
  return directivesOf(section, "default-server").flatMap(({ words }) => words.slice(1));
}

/** Whether an option is on: of `KEYWORD` and `no-KEYWORD` the last counts. */
function isOn(words: readonly string[], keyword: string, opposite = `no-${keyword}`): boolean {
  return words.lastIndexOf(keyword) > words.lastIndexOf(opposite);
}

function serversOfLine(
  section: Section,
  { line, words }: Directive,
  defaults: readonly string[],
): readonly ConfigServer[] {
  const [keyword, first = "", second = "", third = ""] = words;
  const isTemplate = keyword === "server-template";
  if (keyword !== "server" && !isTemplate) return [];
  const options = [...defaults, ...words.slice(isTemplate ? 4 : 3)];
  const weight = options.lastIndexOf("weight");
  const server = {
    ...{ line, backend: section.name, name: first },
    ...readWhere(isTemplate ? third : second),
    weight: weight < 0 ? undefined : Number(options[weight + 1]),
    checked: isOn(options, "check"),
    agentChecked: isOn(options, "agent-check"),
    disabled: isOn(options, "disabled", "enabled"),
  };
  if (!isTemplate) return [server];
  const [from = 1, to = from] = second.split("-").map(Number);
  const start = second.includes("-") ? from : 1;
  const length = Math.min(to - start + 1, mostOfTemplate);
  return Array.from({ length }, (_, index) => ({ ...server, name: `${first}${start + index}` }));
}

function readWhere(where: string): Pick<ConfigServer, "host" | "ip" | "port"> {
  const plain = where.replace(/^(ipv4|ipv6|tcp|tcp4|tcp6)@/, "");
  const [, bracketed, bare, port = "0"] =
    /^(?:\[([^\]]*)\]|(.*?))(?::\+?(\d+))?$/.exec(plain) ?? [];
  const host = bracketed ?? bare ?? "";
  return { host, ip: canonicalIp(host), port: Number(port) };
}

/** How HAProxy speaks to a server with these options; of those that contradict each other the last counts. */
export function mannerWith(options: string): Manner {
  const words = options.split(/\s+/);
  // A name that depends on the request is none that could be asked for without one.
  const [, name] =
    /(?:^| )(?:check-sni (\S+)|sni str\(([^)]+)\))/.exec(options)?.filter(Boolean) ?? [];
  const isSecond = words.some((word) => word.startsWith("send-proxy-v2") && isOn(words, word));
  return {
    tls: isOn(words, "ssl") ? { name } : undefined,
    proxyHeader: isSecond ? 2 : isOn(words, "send-proxy") ? 1 : undefined,
  };
}
