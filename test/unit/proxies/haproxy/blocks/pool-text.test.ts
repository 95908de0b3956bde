import { expect, test } from "vitest";
import { renderPoolBlock } from "../../../../../src/proxies/haproxy/blocks/pool-block.ts";
import { ParsedHaproxyConfig } from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import type { ServerLineMode } from "../../../../../src/proxies/haproxy/config/server-lines.ts";
import { PoolScaler } from "../../../../../src/proxies/shared/pool-scaler.ts";
import {
  createMemoryStore,
  sampleBalancer,
  sampleDesiredState,
} from "../../../../support/lb/samples.ts";

/**
 * Returns the options and comment of the first server line that is rendered for a backend with
 * these lines.
 */
function renderFirstLine(
  lines: readonly string[],
  kind: ServerLineMode,
  serverOptions?: string,
  stateStore = createMemoryStore(),
): string {
  const text = ["backend web", ...lines].join("\n");
  const sample = sampleBalancer();
  const pools = sample.pools.map((pool) => ({ ...pool, serverOptions }));
  const [location] = new ParsedHaproxyConfig(text).locatePools(["web"], "proxy.cfg");
  const config = { ...sample, pools };
  const request = {
    config,
    location,
    kind,
    served: undefined,
    slots: 1,
    canShrink: false,
    stateStore,
    scaler: new PoolScaler(config, stateStore),
  };
  const all = sampleDesiredState({ web1: "ready" }).pools.flatMap(
    (pool) => renderPoolBlock(pool, request).lines,
  );
  const [line = ""] = all;
  return line.replace(/^server \S+ \S+ (id \d+ )?weight \d+ ?/, "");
}

test.for([
  { title: "none without existing servers", others: [], options: "" },
  {
    title: "from the previous servers in the block",
    block: ["server a 10.0.0.9:443 ssl verify none check"],
    options: "ssl verify none check ",
  },
  {
    title: "from the servers outside the block",
    others: [
      "server a b:1 send-proxy",
      "server b 10.0.0.9:443 ssl cookie b",
      "server c 10.0.0.8:1 ssl cookie c",
      "server d 10.0.0.7:1 backup",
    ],
    options: "ssl ",
  },
  {
    title: "including a quoted comment character",
    block: ["server a 10.0.0.9:443 ssl sni str('a#b')"],
    options: "ssl sni str('a#b') ",
  },
  {
    title: "from servers with host names",
    block: ["server a app1:80 check maxconn 20", "server b app2:80 check maxconn 20"],
    options: "check maxconn 20 ",
  },
  {
    title: "without the options of individual servers",
    block: [
      "server a 10.0.0.7:80 id 7 weight 3 cookie a track up/a maxconn 5",
      "server b 10.0.0.8:80 id 8 cookie b track up/b maxconn 5",
      "server c 10.0.0.9:80 backup",
    ],
    options: "maxconn 5 ",
  },
  {
    title: "without backup if no other server would be active",
    block: ["server sorry 10.0.0.9:80 check backup"],
    options: "check ",
  },
  {
    title: "with backup if the block backs up other servers",
    others: ["server b 10.0.0.8:80"],
    block: ["server spare 10.0.0.9:80 backup"],
    options: "backup ",
  },
  {
    title: "none if the other servers disagree",
    others: ["server b 10.0.0.9:443 ssl", "server c 10.0.0.8:1"],
    options: "",
  },
  {
    title: "configured options take precedence",
    others: ["server b 10.0.0.9:443 ssl"],
    given: "check",
    options: "check ",
  },
])(
  "infers server options: $title",
  ({ others: unmanaged = [], block = [], given: configured, options }) => {
    const lines = [...unmanaged, "# gossipd begin", ...block, "# gossipd end"];
    expect(renderFirstLine(lines, "slots", configured)).toBe(`${options}# web1`);
  },
);

test("reuses the options of earlier servers after the managed block has been emptied", () => {
  const stateStore = createMemoryStore();
  const block = (...lines: string[]) => ["# gossipd begin", ...lines, "# gossipd end"];
  const options = "ssl verify none check # web1";
  expect(
    renderFirstLine(
      block("server a 10.0.0.9:443 ssl verify none check"),
      "named",
      undefined,
      stateStore,
    ),
  ).toBe(options);
  expect(renderFirstLine(block(), "named", undefined, stateStore)).toBe(options);
});

test("adds a per-server cookie when the backend uses cookie persistence", () => {
  const lines = ["cookie SRV insert indirect nocache", "# gossipd begin", "# gossipd end"];
  expect(renderFirstLine(lines, "slots")).toBe("cookie s01 # web1");
  expect(renderFirstLine(lines, "named")).toMatch(/^cookie [0-9a-f]{12} # web1$/);
  expect(renderFirstLine(lines, "dynamic")).toMatch(/^cookie [0-9a-f]{12} # web1$/);
  expect(renderFirstLine(lines, "slots", "cookie x")).toBe("cookie x # web1");
  const dynamic = ["cookie SRV insert dynamic", "# gossipd begin", "# gossipd end"];
  expect(renderFirstLine(dynamic, "slots")).toBe("# web1");
});
