import { readFileSync, statSync } from "node:fs";

/** The architectures for which Node.js is built, by the `e_machine` field of the ELF header. */
const architectures: Readonly<Record<number, string>> = {
  3: "i386",
  21: "ppc64",
  22: "s390x",
  40: "arm",
  62: "amd64",
  183: "arm64",
  243: "riscv64",
};

const byteOrderOffset = 5;
const machineOffset = 18;

/** Returns the architecture of a program, or undefined if `path` is not an ELF file. */
export function readArchitecture(path: string): string | undefined {
  if (!statSync(path, { throwIfNoEntry: false })?.isFile()) return undefined;
  const program = readFileSync(path);
  if (program.length < machineOffset + 2 || program.toString("latin1", 0, 4) !== "\x7fELF")
    return undefined;
  const isBigEndian = program[byteOrderOffset] === 2;
  const machine = isBigEndian
    ? program.readUInt16BE(machineOffset)
    : program.readUInt16LE(machineOffset);
  return architectures[machine] ?? `ELF machine ${machine}`;
}
