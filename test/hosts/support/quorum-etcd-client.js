// A client of contrib/examples/etcd, through etcd's JSON gateway.

/** @import { QuorumClient } from './quorum-rig.ts' */

/** @param {string} text */
const encode = (text) => Buffer.from(text).toString('base64');

/**
 * @param {string} address
 * @param {string} path
 * @param {object} body
 * @returns {Promise<any>}
 */
async function call(address, path, body, timeoutMs = 2_000) {
  const options = { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(timeoutMs) };
  const response = await fetch(`http://${address}:2479/v3/${path}`, options);
  const text = await response.text();
  if (!response.ok) throw new Error(`${address}: ${text}`);
  return JSON.parse(text);
}

/**
 * @param {string[]} addresses
 * @returns {QuorumClient}
 */
export function connect(addresses) {
  let turn = 0;
  const next = () => addresses[turn++ % addresses.length] ?? '';
  return {
    overlapping: true,
    write: (number) => call(next(), 'kv/put', { key: encode(`n/${number}`), value: encode('.') }),
    async readAll() {
      const range = { key: encode('n/'), range_end: encode('n0'), keys_only: true };
      /** @type {{ kvs?: { key: string }[] }} */
      const { kvs = [] } = await call(next(), 'kv/range', range, 20_000);
      return kvs.map(({ key }) => Number(Buffer.from(key, 'base64').toString().slice(2)));
    },
    async probe(address) {
      await call(address, 'kv/range', { key: encode('probe') });
      const { header, leader, raftTerm } = await call(address, 'maintenance/status', {});
      return { leader: leader === header.member_id, term: Number(raftTerm) };
    },
  };
}
