import { describe, it } from "vitest";
import { missingPrograms } from "../../support/system/programs.js";
import { createCertificate } from "./certificate.js";
import { compareWithHandWritten } from "./compare.js";
import { createNginxSubject, isValidNginxCase, nginxDimensions } from "./nginx-subject.js";
import { selectCombinations } from "./sample.js";

const isMissing = missingPrograms("nginx", "openssl").length > 0;

describe.skipIf(isMissing)("a managed block in nginx behaves like hand-written servers", () => {
  if (isMissing) return;
  const certificate = createCertificate();

  it.each(selectCombinations(nginxDimensions, isValidNginxCase, 4))("%s", (_, combination) =>
    compareWithHandWritten(createNginxSubject(combination), certificate),
  );
});
