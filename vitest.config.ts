import { availableParallelism } from "node:os";
import { relative, resolve } from "node:path";
import { defineConfig, type Plugin } from "vitest/config";

const root = import.meta.dirname;

/** These replace modules that `src` imports, which only works with the sources. */
const mocking = /\/(interface-address|local-network|no-descriptors)\.test\.ts$/;

/** Tests import `src` as it is built, except for the page: to transform it anew takes a tenth of their time. */
const built: Plugin = {
  name: "built",
  enforce: "pre",
  resolveId(source, importer = "") {
    if (!relative(root, importer).startsWith("test/") || mocking.test(importer)) return undefined;
    const path = source.startsWith(".") ? relative(root, resolve(importer, "..", source)) : "";
    return /^src\/(?!page\/).*\.js$/.test(path)
      ? resolve(root, path.replace("src", "dist"))
      : undefined;
  },
};

export default defineConfig({
  test: {
    projects: [
      {
        plugins: [built],
        test: {
          name: "fast",
          globalSetup: ["test/support/build.ts"],
          include: ["test/**/*.test.ts"],
          exclude: ["test/long/**", "test/peers/**", "test/traffic/**", "test/docker/**"],
          // Many start processes and wait for them, so there are more workers than cores.
          maxWorkers: availableParallelism() + 2,
          // Node.js reads these at each start, which takes longer than the start itself; no test here needs them.
          env: { NODE_EXTRA_CA_CERTS: "" },
          // What is built already runs as it is.
          server: { deps: { external: [/\/dist\//] } },
          // A process and all modules anew for each file take as long as the tests. So a file leaves nothing
          // behind that another would notice.
          isolate: false,
          // The setup file takes it from each test that only computes.
          retry: 1,
          setupFiles: ["test/support/second-try.ts"],
          testTimeout: 240_000,
        },
      },
      {
        plugins: [built],
        test: {
          name: "long",
          include: ["test/long/**/*.test.ts"],
          server: { deps: { external: [/\/dist\//] } },
          testTimeout: 240_000,
          hookTimeout: 240_000,
        },
      },
      {
        test: {
          name: "peers",
          include: ["test/peers/**/*.test.ts"],
          // Each file starts a cluster of real processes, which mostly wait: four files at a time.
          maxWorkers: 4,
          testTimeout: 240_000,
          hookTimeout: 120_000,
          env: { TEST_PATIENCE_MS: "90000" },
          // Real processes on a busy machine; what passed only then is marked in the report.
          retry: 1,
        },
      },
      {
        test: {
          name: "traffic",
          include: ["test/traffic/**/*.test.ts"],
          // Real proxies under real load: one file at a time, or they measure each other.
          fileParallelism: false,
          testTimeout: 240_000,
          hookTimeout: 120_000,
          // Real processes on a busy machine; what passed only then is marked in the report.
          retry: 1,
        },
      },
      {
        test: {
          name: "docker",
          include: ["test/docker/**/*.test.ts"],
          // An engine, the base images and our own image come first.
          globalSetup: ["test/docker/support/setup.ts"],
          // One stack at a time, or they measure each other.
          fileParallelism: false,
          testTimeout: 240_000,
          hookTimeout: 240_000,
          // Real containers on a busy machine; what passed only then is marked in the report.
          retry: 1,
        },
      },
    ],
  },
});
