import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { packageRoot } from "../support/harness/agent-process.ts";

/** The shipped files that contain a main configuration of HAProxy or nginx, without their comments. */
const samples = ["demo", "docker", "handlers"]
  .flatMap((directory) =>
    readdirSync(join(packageRoot, directory), { recursive: true, encoding: "utf8" }).map((name) =>
      join(directory, name),
    ),
  )
  .filter((path) => /(haproxy|nginx)\.(cfg|conf|ts)$/.test(path))
  .map((path) => ({
    path,
    text: readFileSync(join(packageRoot, path), "utf8").replaceAll(/^\s*#.*/gm, ""),
  }));

test.for(samples)("$path lets an old worker finish its requests", ({ text }) => {
  expect(text).not.toMatch(/hard-stop-after|worker_shutdown_timeout/);
});

test.for(samples.filter(({ text }) => /^global$/m.test(text)))(
  "$path keeps an old worker through the reloads of a deploy",
  ({ text }) => {
    expect(text).toContain("mworker-max-reloads 1000");
  },
);
