/** pino's build for browsers comes without types; what the agent uses of it is the same. */
declare module "pino/browser.js" {
  export { pino } from "pino";
}
