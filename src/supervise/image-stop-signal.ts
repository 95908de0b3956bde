import { catchesSignal } from "../system/processes/process-group.js";
import { readProcessEntrySync } from "../system/processes/processes.js";

/** The STOPSIGNAL of each server's official image. To other programs, these signals do not mean "stop". */
const imageStopSignals: readonly (readonly [name: RegExp, signal: NodeJS.Signals])[] = [
  [/^(nginx(-debug)?|openresty|php-fpm[\d.]*)$/, "SIGQUIT"],
  [/^(apache2|httpd)$/, "SIGWINCH"],
  [/^haproxy$/, "SIGUSR1"],
];

/** Returns the signal on which a process stops gracefully, if it is one of these servers. */
export function findImageStopSignal(pid: number): NodeJS.Signals | undefined {
  const name = readProcessEntrySync(pid)?.name ?? "";
  const signal = imageStopSignals.find(([pattern]) => pattern.test(name))?.[1];
  // BusyBox has an httpd of its own, which does not stop on SIGWINCH.
  return signal === "SIGWINCH" && !catchesSignal(pid, signal) ? undefined : signal;
}
