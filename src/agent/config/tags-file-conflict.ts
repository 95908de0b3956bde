import { OperatorError } from "../../base/errors.ts";
import type { Settings } from "./settings.ts";

/** Throws {@link OperatorError} if both tags and a tags file are configured. */
export function checkTagsFileConflict({ tags, tagsFile }: Settings): void {
  if (tagsFile !== "" && tags.size > 0) {
    throw new OperatorError("Tags config not allowed while using tag files");
  }
}
