import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  formatMembersAsHostsFile,
  formatMembersAsShellVariables,
  formatMembersCsv,
  renderMembersTemplate,
} from "../../../../src/cli/members/formats.ts";
import { anyCharacter } from "../../../support/arbitraries.ts";
import { runCliCommand } from "../../../support/cli/run-command.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const cluster = [
  createMember("web-2", { ip: "10.0.0.2", port: 7947, tags: { role: "web", "data-center": "b" } }),
  createMember("db", { ip: "fd00::1", status: "failed" }),
];

async function runMembers(...flags: string[]): Promise<string> {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = cluster;
  const { code, stdout, stderr } = await runCliCommand(fakeAgent, "members", ...flags);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  return stdout;
}

describe("members -format=csv", () => {
  test("prints a header and one record per member", async () => {
    expect(await runMembers("-format=csv")).toBe(
      [
        "name,ip,port,status,protocol,tags",
        "db,fd00::1,7946,failed,5,{}",
        'web-2,10.0.0.2,7947,alive,5,"{""data-center"":""b"",""role"":""web""}"',
        "",
      ].join("\r\n"),
    );
  });

  test.for([
    ['a,"b"', '"a,""b"""'],
    ["a\r\nb", "a\\r\\nb"],
    ["\u001b[2J", "\\x1b[2J"],
    ["=HYPERLINK(1)", "'=HYPERLINK(1)"],
    [" a", '" a"'],
  ] as const)("encodes the name %j as the cell %s", ([name, cell]) => {
    expect(formatMembersCsv([createMember(name)]).split("\r\n")[1]).toBe(
      `${cell},127.0.0.1,7946,alive,5,{}`,
    );
  });

  test("produces exactly one record with six cells for any member name and tags", async () => {
    const record = /^(?:(?:"(?:[^"]|"")*"|[^",\r\n]*)(?:,|$)){6}$/;
    await fc.assert(
      fc.property(
        fc.string({ unit: anyCharacter }),
        fc.string({ unit: anyCharacter }),
        (name, tag) => {
          const lines = formatMembersCsv([createMember(name, { tags: { [tag]: name } })]).split(
            "\r\n",
          );
          expect(lines).toHaveLength(3);
          expect(lines[1]).toMatch(record);
        },
      ),
    );
  });
});

describe("members -format=hosts", () => {
  test("lists only alive members unless -status is set", async () => {
    expect(await runMembers("-format=hosts")).toBe("10.0.0.2\tweb-2\n");
    expect(await runMembers("-format=hosts", "-status=.*")).toBe("fd00::1\tdb\n10.0.0.2\tweb-2\n");
  });

  test.for([
    "localhost",
    "LOCALHOST",
    "db.localhost",
    "localhost.localdomain",
    "ip6-loopback",
    "broadcasthost",
    "10.1",
    "1.2.3.4",
    "0x7f000001",
    "web.0x1",
    "a b",
    "a\n10.6.6.6 bank",
    "a\tb",
    "#x",
    "-a",
    "a-",
    "a..b",
    ".",
    "",
    "é",
    "a\u001b[2J",
    "x".repeat(64),
  ])("omits the name %j with a warning", (name) => {
    const { text, warnings } = formatMembersAsHostsFile([createMember(name), createMember("web")]);
    expect(text).toBe("127.0.0.1\tweb\n");
    expect(warnings).toEqual([expect.stringMatching(/^skipping member "[\x20-\x7eé]*": /)]);
  });

  test.for([
    { names: ["DB", "Db", "db"], expected: "127.0.0.1\tdb\n" },
    { names: ["DB", "Db"], expected: "" },
    { names: ["DB"], expected: "127.0.0.1\tDB\n" },
  ])(
    "for the names $names, omits any name with upper-case letters that collides case-insensitively with another",
    ({ names, expected }) => {
      const { text, warnings } = formatMembersAsHostsFile(names.map((name) => createMember(name)));
      expect(text).toBe(expected);
      expect(warnings).toHaveLength(names.length - (expected === "" ? 0 : 1));
    },
  );

  test("includes dotted names only if they are under -domain", async () => {
    const names = ["web", "db.corp.test", "www.example.com", "evilcorp.test", "corp.test"];
    const fakeAgent = await TestRpcServer.start();
    fakeAgent.api.memberList = names.map((name) => createMember(name));
    const withoutDomain = await runCliCommand(fakeAgent, "members", "-format=hosts");
    expect(withoutDomain.stdout).toBe("127.0.0.1\tweb\n");
    expect(withoutDomain.stderr.match(/: names that contain a dot require -domain/g)).toHaveLength(
      4,
    );
    for (const domain of ["corp.test", ".Corp.Test."]) {
      const { code, stderr, stdout } = await runCliCommand(
        fakeAgent,
        "members",
        "-format=hosts",
        `-domain=${domain}`,
      );
      expect({ code, stdout }).toEqual({
        code: 0,
        stdout: "127.0.0.1\tdb.corp.test\n127.0.0.1\tweb\n",
      });
      expect(stderr.match(/: not in the domain corp\.test/g)).toHaveLength(3);
    }
  });

  test("rejects -domain if it is invalid or used with a format other than hosts", async () => {
    const fakeAgent = await TestRpcServer.start();
    fakeAgent.api.memberList = [createMember("web")];
    for (const domain of ["", ".", "a b", "*"]) {
      const { code, stdout } = await runCliCommand(
        fakeAgent,
        "members",
        "-format=hosts",
        `-domain=${domain}`,
      );
      expect({ code, stdout }).toEqual({ code: 1, stdout: expect.stringContaining("-domain: ") });
    }
    expect((await runCliCommand(fakeAgent, "members", "-domain=corp.test")).code).toBe(1);
  });

  test("writes warnings to stderr", async () => {
    const fakeAgent = await TestRpcServer.start();
    fakeAgent.api.memberList = [createMember("localhost")];
    expect(await runCliCommand(fakeAgent, "members", "-format=hosts")).toEqual({
      code: 0,
      stdout: "",
      stderr: 'Warning: skipping member "localhost": reserved host name\n',
    });
  });
});

describe("members -format=env", () => {
  test("prints numbered variables for each member and tag", async () => {
    expect((await runMembers("-format=env")).split("\n")).toEqual([
      "GOSSIPD_MEMBERS='2'",
      "GOSSIPD_ADDRESSES='[fd00::1]:7946 10.0.0.2:7947'",
      "GOSSIPD_MEMBER_1_NAME='db'",
      "GOSSIPD_MEMBER_1_IP='fd00::1'",
      "GOSSIPD_MEMBER_1_PORT='7946'",
      "GOSSIPD_MEMBER_1_STATUS='failed'",
      "GOSSIPD_MEMBER_2_NAME='web-2'",
      "GOSSIPD_MEMBER_2_IP='10.0.0.2'",
      "GOSSIPD_MEMBER_2_PORT='7947'",
      "GOSSIPD_MEMBER_2_STATUS='alive'",
      "GOSSIPD_MEMBER_2_TAG_DATA_CENTER='b'",
      "GOSSIPD_MEMBER_2_TAG_ROLE='web'",
      "",
    ]);
  });

  test("keeps the first of two tags that map to the same variable", () => {
    const { text, warnings } = formatMembersAsShellVariables([
      createMember("a", { tags: { "x-y": "1", x_y: "2" } }),
    ]);
    expect(text).toContain("TAG_X_Y='1'\n");
    expect(text).not.toContain("'2'");
    expect(warnings).toEqual([
      'skipping tag "x_y" of a: another tag already maps to GOSSIPD_MEMBER_1_TAG_X_Y',
    ]);
  });

  test("round-trips values with shell metacharacters through eval without executing them", () => {
    const hostile = [
      "'; touch /tmp/owned; '",
      "$(touch owned)`touch owned`",
      "a'b\"c\\d\ne\tf$HOME!!",
      "\\'",
      "'",
      "é\u2028\ufffd",
      "",
    ];
    const members = hostile.map((text) => createMember(`n${text}`, { tags: { "k;$(x)": text } }));
    const { text } = formatMembersAsShellVariables(members);
    const prints = hostile.map(
      (_, index) =>
        `printf '%s\\0%s\\0' "$GOSSIPD_MEMBER_${index + 1}_NAME" "$GOSSIPD_MEMBER_${index + 1}_TAG_K___X_"`,
    );
    const script = `eval "$1"\n${prints.join("\n")}`;
    const output = execFileSync("/bin/sh", ["-euc", script, "sh", text], {
      env: { PATH: "" },
      encoding: "utf8",
    });
    expect(output.split("\0").slice(0, -1)).toEqual(
      hostile.flatMap((value) => [`n${value}`, value]),
    );
  });
});

describe("members -format=template", () => {
  const list =
    "{% for m in members %}{{ m.name }} {{ m.address }} {{ m.tags.role | default: '-' }}\\n{% endfor %}";

  test("renders an inline template for each member", async () => {
    const text = "db [fd00::1]:7946 -\nweb-2 10.0.0.2:7947 web\n";
    expect(await runMembers("-format=template", "-template", list)).toBe(text);
    expect(await runMembers("-template", list)).toBe(text);
  });

  test("reads the template from @FILE", async () => {
    const directory = tempDir();
    const file = join(directory, "t.liquid");
    writeFileSync(file, "{{ members.size }} \\n members");
    expect(await runMembers("-template", `@${file}`)).toBe("2 \\n members\n");
  });

  test("escapes control characters in template output unless the json, shell or raw filter is used", async () => {
    const hostile = [createMember("a\n\u001b[2J'b")];
    const render = (text: string) => renderMembersTemplate(hostile, text);
    expect(await render("{{ members[0].name }}")).toBe("a\\n\\x1b[2J'b\n");
    expect(await render("{{ members[0].name | json }}")).toBe('"a\\n\\u001b[2J\'b"\n');
    expect(await render("{{ members[0].name | shell }}")).toBe("'a\n\u001b[2J'\\''b'\n");
    expect(await render("{{ members[0].name | raw }}")).toBe("a\n\u001b[2J'b\n");
    expect(JSON.parse(await render("{{ members | json }}"))).toMatchObject([{ port: 7946 }]);
  });

  test.for([
    ["{{ members[0].nam }}", "-template, line 1: undefined variable: members.0.nam"],
    ["\\n{{ x | nope }}", "-template, line 2: undefined filter: nope"],
    ["{% for %}", "-template, line 1: illegal tag"],
    ["{% include '/etc/passwd' %}", "-template, line 1: "],
    ["{% render 'package.json' %}", "-template, line 1: "],
    ["@/nowhere", "-template=@/nowhere: cannot read file: no such file or directory"],
  ] as const)("rejects the template %s with: %s", async ([template, message]) => {
    const fakeAgent = await TestRpcServer.start();
    fakeAgent.api.memberList = cluster;
    const { code, stdout } = await runCliCommand(fakeAgent, "members", "-template", template);
    expect(stdout).toContain(message);
    expect(stdout.trim().split("\n")).toHaveLength(1);
    expect(code).toBe(1);
  });

  test("requires -template", async () => {
    const fakeAgent = await TestRpcServer.start();
    const { stdout } = await runCliCommand(fakeAgent, "members", "-format=template");
    expect(stdout).toBe("-format template requires -template TEXT or @FILE\n");
  });

  test("does not expose prototypes or evaluate template syntax in member names", async () => {
    const template = "{{ members[0].name }} {{ members[0].tags.constructor }}";
    const rendered = renderMembersTemplate([createMember("{{ 1 }}")], template);
    await expect(rendered).rejects.toThrow("undefined variable");
    const plain = await renderMembersTemplate(
      [createMember("{{ 1 }}{% raw %}")],
      "{{ members[0].name }}",
    );
    expect(plain).toBe("{{ 1 }}{% raw %}\n");
  });
});
