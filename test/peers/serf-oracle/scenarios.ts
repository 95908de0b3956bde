import type { Scenario } from "./compare.ts";
import { deliveryScenarios } from "./delivery-scenarios.ts";
import { orderScenarios } from "./order-scenarios.ts";
import { processScenarios } from "./process-scenarios.ts";

export const scenarios: readonly Scenario[] = [
  ...processScenarios,
  ...deliveryScenarios,
  ...orderScenarios,
];
