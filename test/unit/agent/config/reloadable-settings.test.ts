import { setImmediate } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { createConfigFromSettings } from "../../../../src/agent/config/config.ts";
import { ReloadableSettings } from "../../../../src/agent/config/reloadable-settings.ts";
import { OperatorError } from "../../../../src/base/errors.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";

const withRole = (role: string) => createConfigFromSettings({ tags: new Map([["role", role]]) });

test.for([
  { title: "keeps the old tags after a failed tag update", roles: ["db"], expected: "web" },
  { title: "keeps a newer reload when an older one fails", roles: ["db", "dns"], expected: "dns" },
])("$title", async ({ roles, expected }) => {
  const reconfigure = vi.fn().mockRejectedValueOnce(new OperatorError("timeout"));
  const log = new RecordedLog();
  const live = new ReloadableSettings(withRole("web").settings, {
    hub: { setHandlers: () => {} },
    log,
    logs: { setLevel: () => {} },
    tags: { reconfigure },
  });
  for (const role of roles) live.reload(withRole(role));
  await setImmediate();
  expect(log.messagesAt("error")).toEqual(["failed to update tags"]);
  expect(live.settings.tags.get("role")).toBe(expected);
});
