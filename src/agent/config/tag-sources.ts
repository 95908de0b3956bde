import { OperatorError } from "../../base/errors.js";
import type { Settings } from "./settings.js";

/** With a tags file, tags come from nowhere else. Throws {@link OperatorError}. */
export function refuseTagsBesideFile({ tags, tagsFile }: Settings): void {
  if (tagsFile !== "" && tags.size > 0) {
    throw new OperatorError("Tags config not allowed while using tag files");
  }
}
