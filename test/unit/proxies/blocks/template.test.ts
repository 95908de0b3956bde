import { spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../src/base/errors.ts";
import { renderTemplate } from "../../../../src/proxies/blocks/template.ts";
import type { DesiredServer, DesiredState } from "../../../../src/rotation/model/desired-state.ts";
import { tempDir } from "../../../support/temp-dir.ts";

function server(node: string, ip: string, overrides: Partial<DesiredServer> = {}): DesiredServer {
  const defaults = { port: 80, weight: 100, admission: "ready", cause: "alive" } as const;
  return { node, ip, tags: new Map(), ...defaults, ...overrides };
}

const servers = [
  server("web1", "10.0.0.1", {
    tags: new Map([
      ["zone", "a"],
      ["note", 'x" y'],
    ]),
  }),
  server("web2", "2001:db8::2", { tags: new Map([["zone", "b"]]) }),
  server("web3", "10.0.0.3", { admission: "drain", tags: new Map([["zone", "a"]]) }),
];

function desired(web: readonly DesiredServer[] = servers): DesiredState {
  const pools = [
    { name: "web", servers: web },
    { name: "api", servers: [] },
  ];
  return { pools, version: "0123456789ab", refused: [], holds: [], frozen: false };
}

const lines = new Map([
  ["web", ["server s01 10.0.0.1:80", "server s02 [2001:db8::2]:80"]],
  ["api", []],
]);

async function render(
  text: string,
  extraFiles: Readonly<Record<string, string>> = {},
): Promise<string> {
  const template = join(tempDir({ "t.liquid": text, ...extraFiles }), "t.liquid");
  return renderTemplate({ template, desired: desired(), lines });
}

/** Returns the render error without the temporary directory, which differs on each run. */
async function renderError(
  text: string,
  extraFiles: Readonly<Record<string, string>> = {},
): Promise<string> {
  const error = await render(text, extraFiles).catch((cause: unknown) => cause);
  expect(error).toBeInstanceOf(OperatorError);
  return (error as OperatorError).message.replace(/\/\S*\/gossipd-test-[^/]+\//, "");
}

test("drops a template's byte order mark, which a proxy would reject", async () => {
  expect(await render("\ufeffglobal\r\n")).toBe("global\r\n");
});

test("rejects a template that was saved as UTF-16", async () => {
  expect(await renderError(Buffer.from("global\n", "utf16le").toString())).toBe(
    "cannot read template t.liquid: unsupported text encoding; save it as UTF-8",
  );
});

test("exposes the pools, servers, addresses and version to the template", async () => {
  const text = `{% for pool in pools -%}
backend {{ pool.name }}
{%- for s in pool.servers %}
  server {{ s.name }} {{ s | host_port }} weight {{ s.weight }} # {{ s.tags.zone }}
{%- endfor %}
{%- for s in pool.others %}
  # {{ s.node }} {{ s.state }}
{%- endfor %}
{% endfor -%}
{% for a in addresses %}{{ a.host }}={{ a.ip | bracket }} {% endfor %}{{ version }}
`;
  expect(await render(text)).toBe(`backend web
  server web1 10.0.0.1:80 weight 100 # a
  server web2 [2001:db8::2]:80 weight 100 # b
  # web3 drain
backend api
web1=10.0.0.1 web2=[2001:db8::2] 0123456789ab
`);
});

test("the servers template tag renders a managed block at the tag's indentation", async () => {
  const text =
    'backend web\n  {% servers "web" %}\n{% for p in pools %}{% servers p.name %}\n{% endfor %}';
  expect(await render(text)).toContain(`backend web
  # gossipd begin web
  server s01 10.0.0.1:80
  server s02 [2001:db8::2]:80
  # gossipd end web
`);
  expect(await renderError('{% servers "shop" %}')).toBe(
    "t.liquid, line 1: unknown pool shop (available: web, api)",
  );
});

test("loads partials only from the template's directory", async () => {
  expect(await render('{% render "head.cfg" %}\n', { "head.cfg": "global" })).toBe("global\n");
  for (const path of ["../secret", "/etc/hostname", "link"]) {
    const directory = tempDir({ secret: "secret" });
    const inside = join(directory, "templates");
    mkdirSync(inside);
    symlinkSync(join(directory, "secret"), join(inside, "link"));
    const template = join(inside, "t.liquid");
    writeFileSync(template, `{% render "${path}" %}`);
    const rendered = renderTemplate({ template, desired: desired(), lines });
    await expect(rendered, path).rejects.toThrow(/line 1: .*(ENOENT|outside)/);
  }
});

describe("template errors", () => {
  test.for([
    ["a\n{{ pool.name }}", "t.liquid, line 2: undefined variable: pool"],
    ["{{ version.x.y }}", "t.liquid, line 1: undefined variable: version.x"],
    [
      "{% for p in pools %}\n{{ p.nam }}{% endfor %}",
      "t.liquid, line 2: undefined variable: p.nam",
    ],
    ["{{ version | shout }}", "t.liquid, line 1: undefined filter: shout"],
    ["{% nonsense %}", 't.liquid, line 1: tag "nonsense" not found'],
    ["\n{% if version %}", "t.liquid, line 2: tag {% if version %} not closed"],
    ["{{ version", 't.liquid, line 1: output "{{ version" not closed'],
    [
      "{{ pools | quote }}",
      "t.liquid, line 1: the quote filter expects a number or a non-empty string without control characters, got",
    ],
    [
      "{{ version | host_port }}",
      "t.liquid, line 1: the host_port filter must be applied to a server",
    ],
    // Rendering must be deterministic.
    ['{{ "now" | date: "%s" }}', "t.liquid, line 1: undefined filter: date"],
    ["{{ pools | sample }}", "t.liquid, line 1: undefined filter: sample"],
    // Inherited JavaScript properties must not be accessible.
    ["{{ version.constructor }}", "t.liquid, line 1: undefined variable: version.constructor"],
    ["{{ pools.__proto__ }}", "t.liquid, line 1: undefined variable: pools.__proto__"],
  ])("reports the line and cause for %j", async ([text, message]) => {
    expect(await renderError(text as string)).toContain(message);
  });

  test("reports the file and line of an error in a partial", async () => {
    expect(await renderError('a\n{% render "p" %}', { p: "\n\n{{ x }}" })).toMatch(
      /^t\.liquid \(in p\), line 3: undefined variable: x/,
    );
  });
});

test("hides tag values that could inject configuration", async () => {
  const text = "{% for s in pools[0].servers %}{{ s.tags.note | default: 'none' }} {% endfor %}";
  expect(await render(text)).toBe("none none ");
});

test("the quote filter escapes quotes and backslashes", async () => {
  expect(await render(`{{ 'a"b\\\\c' | quote }}`)).toBe('"a\\"b\\\\c"');
});

describe("output validation", () => {
  test.for([
    ["server web1 :80\n", "a server without an address"],
    ["server web1\n", "a server without an address"],
    ["x\nserver ;\n", "line 2 of the output contains a server without an address"],
    ["server :80 weight=1;\n", "a server without an address"],
    ["server web1 10.0.0.1:\n", "an invalid port"],
    ["server web1 10.0.0.1:0\n", "an invalid port"],
    ["server 10.0.0.1:99999;\n", "an invalid port"],
    ["server web1 10.0.0.256:80\n", "an invalid address"],
    ["server web1 [::1::2]:80\n", "an invalid address"],
    ["server 0.0.0.0:80;\n", "an invalid address"],
    ["server a,b:80;\n", "an invalid address"],
    ["server undefined:80;\n", "an undefined value"],
    ["timeout [object Object]\n", "an undefined value"],
    ["a\u0001b\n", "a control character"],
    ["a\u001b[2Jb\n", "a control character"],
    ["a\u2028b\n", "a control character"],
    ["a\rb\n", "a control character"],
    ["", "an empty file"],
    ["\n \n", "an empty file"],
  ])("rejects the output %j with: %s", async ([text, message]) => {
    expect(await renderError(text as string)).toContain(message);
  });

  test.for([
    "server web1 10.0.0.1:80 check\r\n",
    "server web1 2001:db8::1:80\n",
    "server [2001:db8::1]:80 weight=2; # web1\n",
    "server backup.example.com:80 backup;\n",
    "server unix:/run/app.sock;\n",
    "server local /run/app.sock\n",
    "server web1 10.0.0.1\n",
    "server { listen 80; server_name _; }\n",
    "\tserver_name undefined.example; # undefined\n".replace("undefined.example", "a.example"),
    "default-server check\n",
  ])("accepts the output %j", async (text) => {
    expect(await render(text)).toBe(text);
  });
});

test("rejects a world-writable or missing template", async () => {
  const directory = tempDir({ "t.liquid": "x" });
  const template = join(directory, "t.liquid");
  chmodSync(template, 0o666);
  const rendered = renderTemplate({ template, desired: desired(), lines });
  await expect(rendered).rejects.toThrow(`template ${template} is world-writable`);
  const missing = renderTemplate({ template: `${template}2`, desired: desired(), lines });
  await expect(missing).rejects.toThrow(`cannot read template ${template}2: no such file`);
});

test.for([
  { text: "x".repeat(1_048_577), error: /is larger than 1 MiB$/ },
  {
    text: "{{ version }}".repeat(10_001),
    error: /has more than 10000 Liquid tags and output expressions$/,
  },
  {
    text: "{% if true %}".repeat(9_000),
    error: /line 1: the template is recursive or nested too deeply$/,
  },
  { text: "{% render 't.liquid' %}", error: /nested too deeply|render limit exceeded/ },
])(
  "rejects an oversized or deeply nested template with $error",
  async ({ text, error: message }) => {
    expect(await renderError(text)).toMatch(message);
  },
);

test("aborts a runaway loop at the render limits", async () => {
  expect(
    await renderError(
      "{% for a in (1..100000000) %}{% for b in (1..100000000) %}x{% endfor %}{% endfor %}",
    ),
  ).toMatch(/line 1: (memory alloc|template render) limit exceeded/);
});

test("renders with --disallow-code-generation-from-strings", () => {
  const template = join(
    tempDir({ "t.liquid": "{% for p in pools %}{{ p.name }}{% endfor %}" }),
    "t.liquid",
  );
  const program = `
    const { renderTemplate } = await import(process.argv[1]);
    const desired = { pools: [{ name: "web", servers: [] }], version: "1", refused: [], holds: [], frozen: false };
    console.log(await renderTemplate({ template: process.argv[2], desired, lines: new Map() }));
    try { new Function(""); console.log("code was made"); } catch {}
  `;
  const url = new URL("../../../../src/proxies/blocks/template.ts", import.meta.url).href;
  const flag = "--disallow-code-generation-from-strings";
  const args = [flag, "--input-type=module", "-e", program, url, template];
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  expect({ stdout, stderr }).toEqual({ stdout: "web\n", stderr: "" });
});

test("exposes services with their hosts and servers, separately from the configured pools", async () => {
  const text =
    "{{ pools | map: 'name' }}{% for s in services %} {{ s.name }} {{ s.pool }} {{ s.hosts | join: ',' }} {{ s.servers.size }} {{ s.others.size }}{% endfor %}";
  const template = join(tempDir({ "t.liquid": text }), "t.liquid");
  const pools = [
    { name: "web", servers: [] },
    { name: "gossipd_api", servers },
  ];
  const services = [{ name: "api", pool: "gossipd_api", hosts: ["a.test", "b.test"] }];
  const output = await renderTemplate({
    template,
    desired: { ...desired(), pools, services },
    lines,
  });
  expect(output).toBe("web api gossipd_api a.test,b.test 2 1");
});

/** Renders `text` for a balancer that has the `services` key but no services or servers yet. */
function renderWithoutServices(text: string): Promise<string> {
  const partial = "{% for s in services %}{{ s.name }}{% endfor %}";
  const template = join(tempDir({ "t.liquid": text, "routes.liquid": partial }), "t.liquid");
  return renderTemplate({ template, desired: { ...desired(), pools: [], services: [] }, lines });
}

test.for([
  "pools: {{ pools | map: 'name' }}",
  "http:\n  services:\n{% for pool in pools %}    {{ pool.name }}:{% endfor %}",
  "ok{% comment %}{{ services }}{% endcomment %}",
  "ok{% assign services = pools %}{{ services.size }}",
])("rejects the template %j, which ignores the balancer's services", async (text) => {
  await expect(renderWithoutServices(text)).rejects.toThrow('does not use the "services" variable');
});

test.for([
  "ok{% include 'routes.liquid' %}",
  "ok{% render 'routes.liquid', services: services %}",
  "ok{% assign key = 'services' %}{{ [key] }}",
  "ok{% if addresses.size > 0 %}{% servers 'web' %}{{ services.size }}{% endif %}",
])("accepts the template %j, which uses the balancer's services", async (text) => {
  expect(await renderWithoutServices(text)).toBe("ok");
});
