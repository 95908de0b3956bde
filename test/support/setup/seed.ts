import fc from "fast-check";

// Every run of a property test uses the same inputs, unless SEED=n selects others.
fc.configureGlobal({ seed: Number(process.env.SEED ?? 1) });
