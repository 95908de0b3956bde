import { parseUnixSocketPath } from "../config/parsed-config.ts";

/** Command-line options that take an argument. */
const optionsWithValue = new Set(["-C", "-L", "-N", "-S", "-cc", "-f", "-m", "-n", "-p", "-x"]);

/**
 * Matches the options that are also passed to `haproxy -c`. The others select the config files,
 * print something, or make HAProxy act on other processes.
 */
const validationOption = /^-(?:[4LNmn]|Ws?|d[GIRSVWZeFkprv])$/;

/** Parses HAProxy's command-line arguments (management guide, section 3). */
export function parseHaproxyArgs(args: readonly string[]) {
  const configurations: string[] = [];
  const flags: string[] = [];
  const last = new Map<string, string>();
  const rest = args.values();
  for (const word of rest) {
    if (word === "--") configurations.push(...rest);
    // The PIDs that follow -sf and -st do not look like options, so they are ignored.
    const value = optionsWithValue.has(word) ? rest.next().value : undefined;
    // With -Ws, the validator could notify systemd on behalf of the running service.
    if (validationOption.test(word))
      flags.push(word === "-Ws" ? "-W" : word, ...(value === undefined ? [] : [value]));
    if (value === undefined) continue;
    if (word === "-f") configurations.push(value);
    else last.set(word, value);
  }
  const socket = last.get("-S")?.split(",")[0];
  return {
    configurations,
    flags,
    folder: last.get("-C"),
    masterSocket: socket && parseUnixSocketPath(socket),
    pidFile: last.get("-p"),
  };
}

/**
 * Returns the command line of Debian's systemd unit with the overrides from `/etc/default/haproxy`.
 * Used while HAProxy is not running.
 */
export function buildDebianCommandLine(
  settings: Readonly<Record<string, string>>,
): readonly string[] {
  const {
    CONFIG = "/etc/haproxy/haproxy.cfg",
    PIDFILE = "/run/haproxy.pid",
    EXTRAOPTS = "-S /run/haproxy-master.sock",
  } = settings;
  return ["-f", CONFIG, "-p", PIDFILE, ...EXTRAOPTS.split(/\s+/).filter(Boolean)];
}

/** Parses the subset of systemd's `EnvironmentFile=` syntax that is commonly used for HAProxy. */
export function parseEnvironmentFile(text: string): Readonly<Record<string, string>> {
  const pairs = text.split(/\r?\n/).flatMap((line) => {
    const [, name, value = ""] = /^\s*(?:export\s+)?([A-Za-z_]\w*)=(.*?)\s*$/.exec(line) ?? [];
    if (name === undefined) return [];
    return [[name, value.replace(/^(["'])(.*)\1$/, "$2")] as const];
  });
  return Object.fromEntries(pairs);
}
