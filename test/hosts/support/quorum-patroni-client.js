// A PostgreSQL client for the proof of contrib/examples/patroni. It inserts numbers on the primary.
import { createHash, createHmac, pbkdf2Sync, randomUUID } from 'node:crypto';
import { createConnection } from 'node:net';

/** @typedef {(sql: string, timeoutMs: number) => Promise<string[]>} Query Returns the first column of each row. */

/** @type {(value: number) => Buffer} */
const int32 = (value) => Buffer.from(value.toString(16).padStart(8, '0'), 'hex');

/** @type {(type: string, ...parts: (string | Buffer)[]) => Buffer} */
function message(type, ...parts) {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.concat([Buffer.from(type), int32(body.length + 4), body]);
}

/** @param {AsyncIterable<Buffer>} socket */
async function* messagesOf(socket) {
  let bytes = Buffer.alloc(0);
  for await (const chunk of socket) {
    bytes = Buffer.concat([bytes, chunk]);
    while (bytes.length >= 5 && bytes.length > bytes.readInt32BE(1)) {
      const end = bytes.readInt32BE(1) + 1;
      yield { type: bytes.toString('latin1', 0, 1), body: bytes.subarray(5, end) };
      bytes = bytes.subarray(end);
    }
  }
}

/** The client's last message of SCRAM-SHA-256. @type {(password: string, first: string, challenge: string) => string} */
function scramProof(password, first, challenge) {
  const [nonce, salt = '', rounds] = challenge.split(',').map((field) => field.slice(2));
  const salted = pbkdf2Sync(password, Buffer.from(salt, 'base64'), Number(rounds), 32, 'sha256');
  const key = createHmac('sha256', salted).update('Client Key').digest();
  const last = `c=biws,r=${nonce}`;
  const stored = createHash('sha256').update(key).digest();
  const signature = createHmac('sha256', stored).update([first, challenge, last].join()).digest();
  return `${last},p=${Buffer.from(key.map((byte, at) => byte ^ signature.readUInt8(at))).toString('base64')}`;
}

/** A session that connects when needed, and disconnects after an error. @type {(host: string, password: string) => Query} */
function session(host, password) {
  /** @type {{ socket: import('node:net').Socket, messages: ReturnType<typeof messagesOf> } | undefined} */
  let link;
  const first = `n=,r=${randomUUID()}`;

  /** Sends a message, and reads until the server is ready. @type {(to: NonNullable<typeof link>, sent: Buffer) => Promise<string[]>} */
  const exchange = async ({ socket, messages }, sent) => {
    socket.write(sent);
    const rows = [];
    for (;;) {
      const { value } = await messages.next();
      if (value === undefined) throw new Error(`${host} closed the connection`);
      const { type, body } = value;
      if (type === 'Z') return rows;
      // A warning says that the commit did not wait for the replica.
      if (type === 'E' || (type === 'N' && body.includes('VWARNING'))) throw new Error(`${host}: ${body}`);
      if (type === 'D') rows.push(body.toString('utf8', 6, 6 + body.readInt32BE(2)));
      const step = type === 'R' ? body.readInt32BE(0) : 0;
      if (step === 10) socket.write(message('p', 'SCRAM-SHA-256\0', int32(first.length + 3), `n,,${first}`));
      if (step === 11) socket.write(message('p', scramProof(password, first, body.toString('utf8', 4))));
    }
  };

  /** @type {Query} */
  const run = async (sql, timeoutMs) => {
    const timer = setTimeout(() => link?.socket.destroy(new Error(`${host}: timeout`)), timeoutMs);
    try {
      if (link === undefined) {
        const socket = createConnection({ host, port: 5432, noDelay: true }).on('error', () => undefined);
        link = { socket, messages: messagesOf(socket) };
        await exchange(link, message('', int32(3 << 16), 'user\0postgres\0\0'));
      }
      return await exchange(link, message('Q', `${sql}\0`));
    } catch (thrown) {
      link?.socket.destroy();
      link = undefined;
      throw thrown;
    } finally {
      clearTimeout(timer);
    }
  };
  /** @type {Promise<unknown>} */
  let previous = Promise.resolve();
  return (sql, timeoutMs) => {
    const result = previous.then(() => run(sql, timeoutMs));
    previous = result.catch(() => undefined);
    return result;
  };
}

/**
 * @param {string[]} addresses
 * @param {Record<string, string>} secrets
 * @returns {import('./quorum-rig.ts').QuorumClient}
 */
export function connect(addresses, secrets) {
  const sessions = () => addresses.map((address) => session(address, secrets.PATRONI_SUPERUSER_PASSWORD ?? ''));
  const [writers, probes] = [sessions(), sessions()];
  let [primary, isCreated] = [0, false];
  /** A replica refuses `sql`, and the next call tries the next member. @type {Query} */
  const onPrimary = (sql, timeoutMs) =>
    /** @type {Query} */ (writers[primary])(sql, timeoutMs).catch((thrown) => {
      primary = (primary + 1) % addresses.length;
      throw thrown;
    });

  return {
    async write(number) {
      if (!isCreated) await onPrimary('create table if not exists writes (number bigint)', 5_000);
      isCreated = true;
      await onPrimary(`insert into writes values (${number})`, 2_000);
    },
    readAll: async () => (await onPrimary('lock writes; select number from writes', 10_000)).map(Number),
    /** A replica serves if it streams from a primary. */
    async probe(address) {
      const sql = "select 'primary' where not pg_is_in_recovery() union select status from pg_stat_wal_receiver";
      const [role] = await /** @type {Query} */ (probes[addresses.indexOf(address)])(sql, 2_000);
      if (role !== 'primary' && role !== 'streaming') throw new Error(`${address} follows no primary`);
      return { leader: role === 'primary' };
    },
  };
}
