/**
 * Creates a promise together with its `resolve` and `reject` functions. Stands in for
 * `Promise.withResolvers`, which Node.js 20 lacks.
 */
export function createDeferred<Value = void>() {
  let resolve: (value: Value) => void = () => {};
  let reject: (error: Error) => void = () => {};
  const promise = new Promise<Value>((onValue, onError) => {
    resolve = onValue;
    reject = onError;
  });
  return { promise, resolve, reject };
}
