import { OperatorError } from "../src/base/errors.ts";
import type { DemoMode, ProxyName } from "./options.ts";

/** What decides whether a proxy can be used. */
interface ProxyConditions {
  readonly mode: DemoMode;
  readonly hasProc: boolean;
  /** Returns the path of an installed program. */
  find(program: string): string | undefined;
}

type ProxyChoice =
  | { readonly kind: "haproxy" | "nginx"; readonly program: string }
  /** `reason` says why no real proxy is used, unless the user asked for the demo proxy. */
  | { readonly kind: "builtin"; readonly reason?: string };

/** Resolves the `--proxy` option. Throws `OperatorError` if the named proxy cannot be used here. */
export function chooseProxy(name: ProxyName, conditions: ProxyConditions): ProxyChoice {
  if (name === "builtin") return { kind: "builtin" };

  if (conditions.mode === "lb" && !conditions.hasProc) {
    const reason = "the built-in load balancer needs Linux's /proc to manage HAProxy or nginx";
    if (name === "auto") return { kind: "builtin", reason };
    throw new OperatorError(`--proxy ${name}: ${reason}; use --mode handler or --proxy builtin`);
  }

  const candidates = name === "auto" ? (["haproxy", "nginx"] as const) : [name];
  for (const kind of candidates) {
    const program = conditions.find(kind);
    if (program !== undefined) return { kind, program };
  }
  if (name === "auto") return { kind: "builtin", reason: "neither HAProxy nor nginx is installed" };
  throw new OperatorError(
    `--proxy ${name}: ${name} is not installed; install it or use --proxy builtin`,
  );
}
