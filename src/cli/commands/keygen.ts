import { randomBytes } from "node:crypto";
import type { CliCommand } from "../command.ts";

/** Serf generates 32-byte keys, which selects AES-256. */
const keyBytes = 32;

export const keygenCommand: CliCommand = {
  name: "keygen",
  usage: "",
  description:
    "Generates a random 32-byte encryption key and prints it in base64. Put the key in the JSON array of the agent's -keyring-file, or in GOSSIPD_ENCRYPT_KEY. All members of a cluster must use the same key.",
  examples: { "Generate an encryption key": "keygen" },
  options: [],
  run: async (_args, terminal) => {
    terminal.out(`${randomBytes(keyBytes).toString("base64")}\n`);
    return 0;
  },
};
