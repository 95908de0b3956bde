/** `derive`, but it runs once for each object, and gives the same result for as long as that object lives. */
export function oncePer<Key extends object, Value extends object>(derive: (key: Key) => Value) {
  const derived = new WeakMap<Key, Value>();
  return (key: Key): Value => {
    const known = derived.get(key);
    if (known !== undefined) return known;
    const value = derive(key);
    derived.set(key, value);
    return value;
  };
}
