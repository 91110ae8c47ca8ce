/**
 * Checks a password for PostgreSQL, as an LDAP server that knows only the simple bind (RFC 4511). A role has one password,
 * and this is the way to let it have several.
 */
import { hash, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import type { TcpEndpoint } from '../databases/relay.ts';

const tags = { sequence: 0x30, integer: 0x02, bindRequest: 0x60, bindResponse: 0x61, simplePassword: 0x80 };
const resultCodes = { success: 0, invalidCredentials: 49 };
const requestBytesMax = 4_096;
const idleMs = 10_000;

interface Element {
  tag: number;
  value: Buffer;
}

/** Splits bytes into the elements of BER. It leaves out an incomplete one at the end. */
function* elementsOf(bytes: Buffer): Generator<Element> {
  const [tag, first] = bytes;
  if (tag === undefined || first === undefined) return;
  const start = 2 + (first < 0x80 ? 0 : first - 0x80);
  const length = first < 0x80 ? first : bytes.subarray(2, start).reduce((sum, byte) => sum * 256 + byte, 0);
  if (start + length > bytes.length) return;
  yield { tag, value: bytes.subarray(start, start + length) };
  yield* elementsOf(bytes.subarray(start + length));
}

/** For values of less than 128 bytes. */
const encode = (tag: number, value: Iterable<number>): number[] => [tag, [...value].length, ...value];

/** Returns null for any other message than a simple bind. */
function parseBind({ value }: Element): { id: Buffer; password: Buffer } | null {
  const [id, operation] = elementsOf(value);
  if (id?.tag !== tags.integer || id.value.length > 4 || operation?.tag !== tags.bindRequest) return null;
  const [_version, _name, password] = elementsOf(operation.value);
  return password?.tag === tags.simplePassword ? { id: id.value, password: password.value } : null;
}

function bindResponse(id: Buffer, code: number): Buffer {
  // The result code is followed by an empty name and an empty message.
  const result = encode(tags.bindResponse, [0x0a, 1, code, 0x04, 0, 0x04, 0]);
  return Buffer.from(encode(tags.sequence, [...encode(tags.integer, id), ...result]));
}

const digestOf = (password: Buffer | string): Buffer => hash('sha256', password, 'buffer');

function answer(socket: Socket, accepted: () => string[]): void {
  let received = Buffer.alloc(0);
  socket.on('error', () => {}).setTimeout(idleMs, () => socket.destroy());
  socket.on('data', function collect(chunk: Buffer) {
    received = Buffer.concat([received, chunk]);
    if (received.length > requestBytesMax) return void socket.destroy();
    const [message] = elementsOf(received);
    if (message === undefined) return;
    socket.off('data', collect);
    const bind = parseBind(message);
    if (bind === null) return void socket.destroy();
    const isRight = accepted().some((one) => timingSafeEqual(digestOf(one), digestOf(bind.password)));
    socket.write(bindResponse(bind.id, isRight ? resultCodes.success : resultCodes.invalidCredentials));
  });
}

/** Throws errno errors. */
export async function startPasswordCheck(endpoint: TcpEndpoint, accepted: () => string[]): Promise<Server> {
  const listener = createServer({ noDelay: true }, (socket) => answer(socket, accepted));
  await once(listener.listen(endpoint), 'listening');
  // A lack of descriptors fails one login, and must not end the database.
  return listener.on('error', () => {});
}
