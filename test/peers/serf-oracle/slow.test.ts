import { compareWithSerf } from "./compare.js";
import { scenarios } from "./scenarios.js";

compareWithSerf(scenarios.filter(({ isSlow }) => isSlow));
