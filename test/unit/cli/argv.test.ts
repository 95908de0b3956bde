import { expect, test } from "vitest";
import {
  FlagError,
  HelpRequestedError,
  hasHelpFlag,
  parseArguments,
  parseTagPairs,
} from "../../../src/cli/argv.ts";
import type { CliCommand, FlagSpec } from "../../../src/cli/command.ts";

const options: readonly FlagSpec[] = [
  { flag: "name", kind: "text", help: "" },
  { flag: "rpc-auth", kind: "text", help: "" },
  { flag: "tag", kind: "text", repeatable: true, help: "" },
  { flag: "detailed", kind: "switch", help: "" },
  { flag: "protocol", kind: "integer", help: "" },
];

function parse(
  line: string,
  tail?: CliCommand["tail"],
): { flags: string[]; rest: readonly string[] } {
  const command = tail === undefined ? { options } : { options, tail };
  const { flags, positionals } = parseArguments(command, line === "" ? [] : line.split(" "));
  return { flags: flags.map(({ flag, value }) => `${flag}:${value}`), rest: positionals };
}

test.for([
  ["", [], []],
  ["-name a", ["name:a"], []],
  ["-name=a", ["name:a"], []],
  ["--name a", ["name:a"], []],
  ["--name=a=b", ["name:a=b"], []],
  ["-name=", ["name:"], []],
  ["-name -detailed", ["name:-detailed"], []],
  ["-name --", ["name:--"], []],
  ["-tag a=1 -name x -tag b=2", ["tag:a=1", "name:x", "tag:b=2"], []],
  ["-detailed", ["detailed:true"], []],
  ["-detailed true", ["detailed:true"], ["true"]],
  ["-detailed=false", ["detailed:false"], []],
  ["--detailed=T -detailed=0", ["detailed:true", "detailed:false"], []],
  ["-name a -- -name b", ["name:a"], ["-name", "b"]],
  ["-protocol -3", ["protocol:-3"], []],
] as const)("parses '%s' like Go's flag package", ([line, flags, rest]) => {
  expect(parse(line)).toEqual({ flags, rest });
});

test.for([
  ["a -name b c", ["name:b"], ["a", "c"]],
  ["a -detailed c -tag x=1", ["detailed:true", "tag:x=1"], ["a", "c"]],
  ["a -- -name b", [], ["a", "-name", "b"]],
  ["a -x -name b", ["name:b"], ["a", "-x"]],
  ["-name a - b", ["name:a"], ["-", "b"]],
] as const)("parses interspersed flags in '%s'", ([line, flags, rest]) => {
  expect(parse(line)).toEqual({ flags, rest });
});

test.for([
  ["deploy -v2", [], ["deploy", "-v2"]],
  ["-name a deploy --name", ["name:a"], ["deploy", "--name"]],
  ["deploy -- -name", [], ["deploy", "-name"]],
  ["deploy v2 -name a", ["name:a"], ["deploy", "v2"]],
  ["deploy -name a", ["name:a"], ["deploy"]],
  ["deploy -name=a", [], ["deploy", "-name=a"]],
  ["deploy -rpc-auth=a", ["rpc-auth:a"], ["deploy"]],
  ["deploy -- -rpc-auth=a", [], ["deploy", "-rpc-auth=a"]],
] as const)("separates flags from the payload in '%s'", ([line, flags, rest]) => {
  expect(parse(line, "payload")).toEqual({ flags, rest });
});

test.for([
  ["-name a app -name b -h", ["name:a"], ["app", "-name", "b", "-h"]],
  ["-name a -- app -- -x", ["name:a"], ["app", "--", "-x"]],
] as const)(
  "passes the application's arguments in '%s' through unparsed",
  ([line, flags, rest]) => {
    expect(parse(line, "application")).toEqual({ flags, rest });
  },
);

test("treats -h as a help request unless it is the value of another flag", () => {
  expect(() => parse("-name a -h app", "application")).toThrow(HelpRequestedError);
  expect(parse("-name -h app", "application").flags).toEqual(["name:-h"]);
});

test.for([
  ["-x", "flag provided but not defined: -x"],
  ["--no-such=1", "flag provided but not defined: -no-such"],
  ["-Name a", "flag provided but not defined: -Name"],
  ["-name", "flag needs an argument: -name"],
  ["---name", "bad flag syntax: ---name"],
  ["-=a", "bad flag syntax: -=a"],
  ["--=a", "bad flag syntax: --=a"],
  ["-detailed=yes", 'invalid boolean value "yes" for -detailed: parse error'],
  ["-detailed=", 'invalid boolean value "" for -detailed: parse error'],
  ["-protocol=abc", 'invalid value "abc" for flag -protocol: parse error'],
  ["-protocol=1.5", 'invalid value "1.5" for flag -protocol: parse error'],
  ["-protocol=09", 'invalid value "09" for flag -protocol: parse error'],
  [
    "-protocol=99999999999999999999",
    'invalid value "99999999999999999999" for flag -protocol: value out of range',
  ],
] as const)("rejects '%s' with: %s", ([line, error]) => {
  expect(() => parse(line)).toThrow(FlagError);
  expect(() => parse(line)).toThrow(error);
});

test.for([
  ["5", 5],
  ["-5", -5],
  ["+5", 5],
  ["0", 0],
  ["0x1F", 31],
  ["017", 15],
  ["0o17", 15],
  ["-0b11", -3],
] as const)("parses the integer %s as %i", ([text, value]) => {
  expect(parseArguments({ options }, [`-protocol=${text}`]).integer("protocol")).toBe(value);
});

test("returns the last value of a flag and all values of a repeatable flag", () => {
  const args = parseArguments(
    { options },
    "-name a -name b -tag x=1 -tag y=2 -detailed".split(" "),
  );
  expect(args.string("name")).toBe("b");
  expect(args.strings("tag")).toEqual(["x=1", "y=2"]);
  expect(args.boolean("detailed")).toBe(true);
  expect([args.string("role"), args.integer("protocol"), args.boolean("x")]).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});

test.for([
  [["-h"], true],
  [["x", "--help"], true],
  [["-name", "-help"], true],
  [["--", "-h"], false],
  [["-hh", "h", "help"], false],
] as const)("hasHelpFlag(%j) returns %s", ([argv, expected]) => {
  expect(hasHelpFlag(argv)).toBe(expected);
});

test("splits a tag at the first equals sign and rejects an empty key", () => {
  expect([...parseTagPairs(["a=b=c", "d=", "a=e"])]).toEqual([
    ["a", "e"],
    ["d", ""],
  ]);
  expect(() => parseTagPairs(["a"])).toThrow("Error: Invalid tag: 'a'");
  expect(() => parseTagPairs(["=b"])).toThrow("Error: Invalid tag: '=b'");
});
