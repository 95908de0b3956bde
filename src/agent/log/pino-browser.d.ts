/**
 * pino's browser build ships without types. The subset that the agent uses matches the Node.js
 * build.
 */
declare module "pino/browser.js" {
  export { pino } from "pino";
}
