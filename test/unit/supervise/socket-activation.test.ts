import fs from "node:fs";
import { expect, test } from "vitest";
import { resolveSocketActivation } from "../../../src/supervise/socket-activation.ts";
import { RecordedLog } from "../../support/recorded-log.ts";
import { replaceBuiltin } from "../../support/system/replace-builtin.ts";

const { S_IFCHR, S_IFIFO, S_IFREG, S_IFSOCK } = fs.constants;

/** Resolves the sockets of process 50, whose descriptors from 3 have the file types in `modes`. */
function resolve(environment, { modes = [S_IFSOCK], ppid = 49 } = {}) {
  replaceBuiltin(fs, "fstatSync", (fd) => {
    const mode = modes[fd - 3];
    if (mode === undefined) throw Object.assign(new Error("fstat EBADF"), { code: "EBADF" });
    return Object.assign(fs.statSync("/"), { mode });
  });
  const log = new RecordedLog();
  const activation = resolveSocketActivation(environment, { pid: 50, ppid }, log);
  return { ...activation, warnings: log.lines.map(({ fields }) => fields.reason) };
}

test("passes no sockets and logs nothing without LISTEN_FDS", () => {
  expect(resolve({ A: "1" })).toEqual({ sockets: [], environment: { A: "1" }, warnings: [] });
});

test.for([
  { owner: undefined, ppid: 49 },
  { owner: "50", ppid: 49 },
  { owner: "1", ppid: 1 },
])("passes every kind of descriptor with LISTEN_PID $owner and parent $ppid", ({ owner, ppid }) => {
  const environment = { LISTEN_FDS: "4", LISTEN_PID: owner };
  const modes = [S_IFSOCK, S_IFIFO, S_IFREG, S_IFCHR];
  expect(resolve({ ...environment, LISTEN_PIDFDID: "9" }, { modes, ppid })).toEqual({
    sockets: [3, 4, 5, 6],
    environment,
    warnings: [],
  });
});

test.for([
  ["LISTEN_PID is 1, but the PID of gossipd is 50", { LISTEN_FDS: "1", LISTEN_PID: "1" }, {}],
  [
    "LISTEN_PID is 7, but the PID of gossipd is 50",
    { LISTEN_FDS: "1", LISTEN_PID: "7" },
    { ppid: 1 },
  ],
  ["LISTEN_FDS is not a valid number of descriptors", { LISTEN_FDS: "-1" }, {}],
  ["file descriptor 4 was not inherited", { LISTEN_FDS: "2" }, {}],
  // Node's own event poll has no file type.
  ["file descriptor 3 was not inherited", { LISTEN_FDS: "1" }, { modes: [0] }],
])("passes no sockets if %s", ([reason, environment, options]) => {
  expect(resolve(environment, options)).toEqual({ sockets: [], environment, warnings: [reason] });
});
