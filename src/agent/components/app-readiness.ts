// What `gossipd run` and `gossipd agent` share between the check settings and the member's tags.
import { type Degradation, degradedTagName } from "../../base/cluster/degraded.ts";
import { stateTagName } from "../../base/cluster/member.ts";
import type { AppReadiness, ReadinessConfig } from "../../supervise/readiness-monitor.ts";
import type { Settings } from "../config/settings.ts";

export function toReadinessConfig(settings: Settings): ReadinessConfig {
  return {
    interval: settings.checkInterval,
    timeout: settings.checkTimeout,
    rise: settings.checkRise,
    fall: settings.checkFall,
    failsOpen: settings.checkFailOpen,
  };
}

export function toReadinessTags(
  readiness: AppReadiness,
  hasBeenReady: boolean,
): ReadonlyMap<string, string> {
  const tags = new Map([[stateTagName, readiness === "ready" ? "ready" : "starting"]]);
  const degradation = toDegradation(readiness, hasBeenReady);
  return degradation === undefined ? tags : tags.set(degradedTagName, degradation);
}

function toDegradation(readiness: AppReadiness, hasBeenReady: boolean): Degradation | undefined {
  if (readiness === "slow") return hasBeenReady ? "slow" : "cold";
  return readiness === "failing" ? "failing" : undefined;
}
