import { expect, test } from "vitest";
import { readDocPage, root } from "../../../support/docs/doc-pages.ts";
import { validateResponse } from "../../../support/http/openapi-validation.ts";
import { renderCli } from "./cli.ts";
import { renderConfiguration } from "./configuration.ts";
import { renderHandlers } from "./handlers.ts";
import { endpoints, examples, renderHttpApi } from "./http-api.ts";
import { renderLbJson } from "./lb-json.ts";
import { renderLibrary } from "./library.ts";
import { replaceSections, type Sections } from "./markdown.ts";
import { renderMetrics } from "./metrics.ts";

test.for<[string, () => Sections | Promise<Sections>]>([
  ["cli.md", renderCli],
  ["configuration.md", renderConfiguration],
  ["handlers.md", renderHandlers],
  ["http-api.md", renderHttpApi],
  ["lb-json.md", renderLbJson],
  ["library.md", renderLibrary],
  ["metrics.md", renderMetrics],
])("docs/reference/%s matches the code (npm run docs updates it)", async ([name, render]) => {
  const page = `docs/reference/${name}`;
  const expected = replaceSections(readDocPage(page), await render());
  await expect(expected).toMatchFileSnapshot(`${root}${page}`);
});

test("every HTTP endpoint except the web UI and the OpenAPI document has an example", () => {
  const missing = endpoints.filter(({ name }) => examples[name] === undefined);
  expect(missing.map(({ path }) => path)).toEqual(["/", "/v1/openapi.json"]);
});

test("the example responses match the OpenAPI document", () => {
  const errors = endpoints.flatMap(({ name, method, path }) => {
    const response = examples[name]?.response;
    if (typeof response !== "object") return [];
    return validateResponse(method, path, 200, "application/json", JSON.stringify(response));
  });
  expect(errors).toEqual([]);
});
