import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";

/** Maximum time to keep retrying a query. An upload that is not stored by then is rejected. */
const retryTimeoutMillis = 15_000;

/** Timeout of a single attempt, needed because a primary that has disappeared never responds. */
const attemptTimeoutMillis = 2_000;

/**
 * Stores images in PostgreSQL, with separate connection pools for writes and reads.
 *
 * During a failover, open connections break, new ones are refused, and the next primary may still
 * be a replica. These errors are transient, so writes are retried with the same ID. A retry is
 * always a real write, so that its acknowledgement also waits for the synchronous standby.
 */
export class Images {
  #write;
  #read;
  /** Number of failed attempts that were retried. */
  retries = 0;

  constructor({ writeUrl, readUrl }) {
    this.#write = createPool(writeUrl);
    this.#read = createPool(readUrl);
  }

  /** Creates the table, retrying while there is no primary. */
  async prepare() {
    await this.#withRetry(() =>
      this.#write.query(`CREATE TABLE IF NOT EXISTS images (
        id uuid PRIMARY KEY, type text NOT NULL, bytes bytea NOT NULL,
        stored timestamptz NOT NULL DEFAULT now())`),
    );
  }

  /** Stores an image and returns the address of the database node that accepted it. */
  async store({ id, type, bytes }) {
    const { rows } = await this.#withRetry(() =>
      this.#write.query(
        `INSERT INTO images (id, type, bytes) VALUES ($1, $2, $3)
           ON CONFLICT (id) DO UPDATE SET id = excluded.id
           RETURNING host(inet_server_addr()) AS address`,
        [id, type, bytes],
      ),
    );
    return rows[0].address;
  }

  async find(id) {
    const sql = "SELECT type, bytes FROM images WHERE id = $1";
    const { rows } = await this.#withRetry(() => this.#read.query(sql, [id]));
    return rows[0];
  }

  async newest(count) {
    const sql = "SELECT id, type, stored FROM images ORDER BY stored DESC LIMIT $1";
    const { rows } = await this.#withRetry(() => this.#read.query(sql, [count]));
    return rows;
  }

  async close() {
    await Promise.all([this.#write.end(), this.#read.end()]);
  }

  async #withRetry(operation) {
    const deadline = performance.now() + retryTimeoutMillis;
    for (let backoff = 50; ; backoff = Math.min(2 * backoff, 200)) {
      try {
        return await operation();
      } catch (error) {
        if (!isTransient(error) || performance.now() + backoff > deadline) throw error;
        this.retries += 1;
      }
      await sleep(backoff);
    }
  }
}

function createPool(connectionString) {
  const pool = new pg.Pool({
    connectionString,
    max: 10,
    connectionTimeoutMillis: attemptTimeoutMillis,
    query_timeout: attemptTimeoutMillis,
    keepAlive: true,
  });
  // Ignore errors on idle connections. The pool reconnects on demand.
  pool.on("error", () => {});
  return pool;
}

/** SQLSTATE codes that describe a temporary server condition rather than an invalid query. */
const transientSqlStates = [
  /^08/, // connection exception
  /^57P0/, // server is shutting down, has crashed or is starting
  /^53/, // insufficient resources (connections, memory)
  /^25006$/, // read-only transaction: the server is a replica
  /^40/, // serialization failure or deadlock
  /^(23505|42P07)$/, // two instances created the table concurrently
];

/** Returns true if a retry may succeed. */
function isTransient(error) {
  const { code } = error;
  // Server errors have a five-character SQLSTATE. Anything else is a network error or a timeout.
  if (typeof code !== "string" || !/^[0-9A-Z]{5}$/.test(code)) return true;
  return transientSqlStates.some((state) => state.test(code));
}
