import { once } from 'node:events';
import { type AddressInfo, connect } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { startPasswordCheck } from './password-check.ts';

/** With the long form of a length, which some libraries always use. */
const element = (tag: number, value: number[]): number[] => [
  tag,
  0x82,
  value.length >> 8,
  value.length & 255,
  ...value,
];
const bind = (password: string, method = 0x80): number[] =>
  element(0x30, [2, 1, 7, ...element(0x60, [2, 1, 3, 4, 0, ...element(method, [...Buffer.from(password)])])]);

/** Returns the result code, or undefined without a response. */
async function resultOf(...chunks: number[][]): Promise<number | undefined> {
  const server = await startPasswordCheck({ host: '127.0.0.1', port: 0 }, () => ['one', 'two']);
  onTestFinished(() => void server.close());
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [peer] = await once(server, 'connection');
  const response = buffer(socket).catch(() => Buffer.alloc(0));
  for (const chunk of chunks) await Promise.all([once(peer, 'data'), socket.write(Buffer.from(chunk))]);
  socket.end();
  return (await response)[9];
}

it.each([
  ['one', 0],
  ['two', 0],
  ['', 49],
  ['on', 49],
  ['one\0', 49],
  ['x'.repeat(5_000), undefined],
])('the password check answers password %# with the right code', async (password, code) => {
  expect(await resultOf(bind(password))).toBe(code);
});

it('the password check waits for a whole message, and answers only a simple bind', async () => {
  expect(await resultOf(bind('one').slice(0, 3), bind('one').slice(3))).toBe(0);
  expect(await resultOf(bind('one', 0xa3))).toBeUndefined();
  expect(await resultOf(element(0x30, Array(4_000).fill(0)))).toBeUndefined();
});
