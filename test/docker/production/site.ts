import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import {
  readCodeBlocks,
  readDocPage,
  readHereDocument,
  readShellBlock,
} from "../../support/docs/doc-pages.js";
import { gossipdImage } from "../support/engine.js";
import { readDockerfile } from "../tutorial/images.js";

const page = "docs/production.md";
const tutorial = "docs/tutorial.md";

/** The engine may be the developer's own, so the site's port is published only on loopback. */
export const siteAddress = { host: "127.0.0.1", port: 8094 };

/** The page's commands that create the key, start the site and run `gossipd doctor`. */
export const startCommands = readShellBlock(page, "keygen").replace(
  "gossipd keygen",
  `${gossipdImage} keygen`,
);

/** "Deploy with Compose", adapted as the page says. */
export const deployCommands = readShellBlock("docs/guides/containers.md", "--scale").replace(
  " ha ",
  " balancer ",
);

/** Writes the files of the page's complete site, except for those of {@link writeRelease}. */
export function writeSite(directory: string): void {
  const { host, port } = siteAddress;
  const files = {
    // Compose rejects every command without a key. The start commands replace this invalid one.
    ".env": "GOSSIPD_ENCRYPT_KEY=invalid\n",
    "compose.yaml": readBlock("yaml").replace("8000:8000", `${host}:${port}:8000`),
    "balancer/Dockerfile": readDockerfile(tutorial),
    // Retries would hide lost requests.
    "balancer/haproxy.cfg": readBlock("haproxy").replace(/retries \d+/, "retries 0"),
    "balancer/update.sh": readHereDocument(tutorial, "update.sh"),
    "balancer/reload-haproxy.sh": readDocPage("handlers/reload-haproxy.sh"),
    "web/Dockerfile": `FROM node:24-bookworm-slim\nWORKDIR /app\nCOPY . .\n${readDockerfile(page)}`,
    "web/server.js": readDocPage("test/docker/production/server.js"),
  };
  for (const [name, text] of Object.entries(files)) {
    const path = join(directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text, { mode: 0o755 });
  }
}

/** Sets the script that `npm start` runs, which also makes the next build a new image. */
export function writeRelease(directory: string, start: string): void {
  writeFileSync(join(directory, "web/package.json"), JSON.stringify({ scripts: { start } }));
}

function readBlock(language: string): string {
  return readCodeBlocks(page, language).join("");
}
