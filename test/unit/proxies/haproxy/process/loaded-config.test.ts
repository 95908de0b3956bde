import { expect, test } from "vitest";
import { ParsedHaproxyConfig } from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import {
  LoadedConfigTracker,
  parseLoadTime,
} from "../../../../../src/proxies/haproxy/process/loaded-config.ts";
import { createMemoryStore } from "../../../../support/lb/samples.ts";

/** Creates a tracker for which a config's structure is its first line. */
function createTracker(): LoadedConfigTracker {
  return new LoadedConfigTracker(createMemoryStore(), ({ text }) => {
    const [shape = ""] = text.split("\n");
    return { shape, adoptedShape: shape, statics: [] };
  });
}

test.for([
  ["earlier in the same second", 100_200, "100.500000", true, false],
  ["later in the same second", 100_700, "100.500000", false, false],
  ["in the same second, with a start time in whole seconds", 100_200, "100", false, false],
  ["seconds after the start", 103_000, "100.500000", false, true],
  ["at any time, with no start time", 1_000, undefined, false, false],
] as const)("judges a file that was changed %s", ([, modified, start, isLoaded, isOutdated]) => {
  const tracker = createTracker();
  const config = new ParsedHaproxyConfig("global");
  tracker.noteFile(config, modified);
  expect(tracker.adoptProcess("7@100", parseLoadTime(start))).toBe(isOutdated);
  expect(tracker.has("7@100", config)).toBe(isLoaded);
});

test.for([
  ["our own write that keeps the structure", "global\n# b", true, true],
  ["our own write that changes the structure", "defaults\n# b", true, false],
  ["another program's write", "global\n# b", false, false],
] as const)("judges a process that started just before %s", ([, text, isOurs, isLoaded]) => {
  const tracker = createTracker();
  tracker.noteFile(new ParsedHaproxyConfig("global\n# a"), 50_000);
  if (isOurs) tracker.renderedText = text;
  const config = new ParsedHaproxyConfig(text);
  tracker.noteFile(config, 100_700);
  tracker.adoptProcess("7@100", parseLoadTime("100.5"));
  expect(tracker.has("7@100", config)).toBe(isLoaded);
});
