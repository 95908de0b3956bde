import { compareWithSerf } from "./compare.ts";
import { scenarios } from "./scenarios.ts";

compareWithSerf(scenarios.filter(({ isSlow }) => isSlow));
