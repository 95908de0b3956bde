import { expect, test } from "vitest";
import { createHandlerNamer } from "../../../src/observe/handler-names.ts";

test.for([
  { specs: ["*=sh a.sh", "*=python3 b.py"], expected: ["sh", "python3"] },
  { specs: ["*=sh a.sh", "state=sh a.sh"], expected: ["sh", "sh"] },
  { specs: ["user:a=sh a.sh", "user:b=sh b.sh"], expected: ["sh (user:a)", "sh (user:b)"] },
  { specs: ["*=/h secret", "*=KEY=secret /h"], expected: ["/h (*)", "/h (*) #2"] },
  {
    specs: ["user=sh a.sh", "state=sh a.sh", "*=sh b.sh"],
    expected: ["sh (user,state)", "sh (user,state)", "sh (*)"],
  },
])("names the handlers $specs as $expected", ({ expected, specs }) => {
  const handlers = specs.map((spec) => {
    const [filter = "", script = ""] = spec.split(/=(.*)/);
    return { filters: [filter], script };
  });
  const nameHandler = createHandlerNamer(handlers);
  expect(handlers.map(({ script }) => nameHandler(script))).toEqual(expected);
});

test("names a handler that is no longer configured by its program", () => {
  expect(createHandlerNamer([])("sh old.sh secret")).toBe("sh");
});
