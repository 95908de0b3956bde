import type { MemberReadiness } from "../../base/cluster/readiness.ts";

/** Describes why the member `name` is not ready, and where to look next. */
export function explainReadiness(
  readiness: Exclude<MemberReadiness, "ready">,
  name: string,
): { readonly summary: string; readonly advice: string } {
  const diagnose = `Run "gossipd doctor" on ${name} for the check's result, and "gossipd lb status" on a load balancer to see whether it gets traffic.`;
  const restore = `Run "gossipd ready" on ${name} to return it to rotation.`;
  switch (readiness) {
    case "slow":
      return { summary: "Its application is slow: its checks succeed late.", advice: diagnose };
    case "failing":
      return {
        summary:
          "Its application is not passing its readiness checks, and is used only as a last resort.",
        advice: diagnose,
      };
    case "unready":
      return { summary: "Its application is not passing its readiness checks.", advice: diagnose };
    case "draining":
      return { summary: "It has been drained, or is shutting down.", advice: restore };
    case "maintenance":
      return { summary: "Its state tag puts it in maintenance.", advice: restore };
  }
}
