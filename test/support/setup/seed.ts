import * as fc from "fast-check";

fc.configureGlobal({
  // Every run of a property test uses the same inputs, unless SEED=n selects others.
  seed: Number(process.env.SEED ?? 1),
  // By default, fast-check generates about ten items, whatever `maxLength` is. That keeps `npm test` quick.
  defaultSizeToMaxWhenMaxSpecified: process.env.CI === "true",
});
