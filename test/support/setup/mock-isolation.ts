import { expect, vi } from "vitest";

// Test files share a worker's module cache. A cached module keeps the imports of the file that loaded
// it first, so it would use that file's mocks and ignore those of this one.
if (expect.getState().testPath?.includes(".mock.")) vi.resetModules();
