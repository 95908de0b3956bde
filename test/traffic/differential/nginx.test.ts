import { describe, it } from "vitest";
import { missingPrograms } from "../../support/system/programs.ts";
import { createCertificate } from "./certificate.ts";
import { compareWithHandWritten } from "./compare.ts";
import { createNginxSubject, isValidNginxCase, nginxDimensions } from "./nginx-subject.ts";
import { selectCombinations } from "./sample.ts";

const isMissing = missingPrograms("nginx", "openssl").length > 0;

describe.skipIf(isMissing)("a managed block in nginx behaves like hand-written servers", () => {
  if (isMissing) return;
  const certificate = createCertificate();

  it.each(selectCombinations(nginxDimensions, isValidNginxCase, 4))("%s", (_, combination) =>
    compareWithHandWritten(createNginxSubject(combination), certificate),
  );
});
