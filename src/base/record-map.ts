/**
 * A table of mutable records, keyed by member name.
 *
 * An implementation may share records between tables, so a caller must get a record from {@link
 * getMutable} before it modifies the record.
 */
export interface MemberRecordTable<Value> {
  readonly size: number;
  get(name: string): Value | undefined;
  /** Returns the modifiable version of `record`, which {@link get} returned for `name`. */
  getMutable(name: string, record: Value): Value;
  set(name: string, record: Value): void;
  delete(name: string): void;
  values(): Iterable<Value>;
}

/**
 * A {@link MemberRecordTable} that shares no records with other tables, so they can be modified
 * without copying.
 */
export class UnsharedMemberRecordTable<Value>
  extends Map<string, Value>
  implements MemberRecordTable<Value>
{
  getMutable(name: string, record: Value): Value {
    return this.get(name) ?? record;
  }
}
