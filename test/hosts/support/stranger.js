// A hostile client. attacker.test.ts runs it as a separate process in the network namespace of the test hosts.
//
//   node stranger.js frames HOST PORT COUNT      sends COUNT malformed frames, ten per connection; prints the result as JSON
//   node stranger.js half-open HOST PORT COUNT   keeps COUNT handshakes unfinished until standard input closes
//   node stranger.js status HOST PORT FILE       requests the cluster's status with the certificate in FILE ({cert, key}, PEM)
//                                                without verifying the server; prints the gRPC status (or none) and the byte count
import { randomBytes, randomInt } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';

const [what = '', host = '', port, count = ''] = process.argv.slice(2);
const framesEach = 10;
const atOnce = 40;
/** The first byte of a TLS alert, the only response that an unauthenticated client may get. */
const alert = 21;

/** @type {(type: number, length: number, body: Buffer) => Buffer} */
const record = (type, length, body) => Buffer.concat([Buffer.from([type, 3, 1, length >> 8, length & 0xff]), body]);
/** Random bytes, TLS records that lie about their length or are cut off, and HTTP/2 where TLS is due. */
const frames = [
  () => randomBytes(randomInt(1, 400)),
  () => record(22, randomInt(0xffff), randomBytes(40)),
  () => record(22, 44, Buffer.concat([Buffer.from('0100002803', 'hex'), randomBytes(39)])),
  () => record(randomInt(256), 0, Buffer.alloc(0)),
  () => Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0'),
];
const randomFrame = () => /** @type {() => Buffer} */ (frames[randomInt(frames.length)])();

/**
 * Returns the first byte of the response, null if there was none, or undefined if the connection failed.
 * @returns {Promise<number | null | undefined>}
 */
function sendTo() {
  return new Promise((resolve) => {
    /** @type {number | null | undefined} */
    let heard;
    const socket = connect({ host, port: Number(port) }, () => {
      heard = null;
      for (let n = 0; n < framesEach; n += 1) socket.write(randomFrame());
      socket.end();
    });
    socket.on('data', (/** @type {Buffer} */ chunk) => {
      heard ??= chunk[0];
    });
    socket.on('error', () => undefined);
    socket.on('close', () => resolve(heard));
    socket.setTimeout(20_000, () => socket.destroy());
  });
}

async function sendFrames() {
  let left = Number(count) / framesEach;
  const seen = { connections: 0, served: 0 };
  const one = async () => {
    while (left > 0) {
      left -= 1;
      const heard = await sendTo();
      if (heard !== undefined) seen.connections += 1;
      if (typeof heard === 'number' && heard !== alert) seen.served += 1;
    }
  };
  await Promise.all(Array.from({ length: atOnce }, one));
  console.log(JSON.stringify(seen));
}

async function holdOpen() {
  let open = 0;
  /** @param {number} n */
  const begin = (n) =>
    new Promise((resolve) => {
      const socket = connect({ host, port: Number(port) }, () => {
        open += 1;
        if (n % 2 === 0) socket.write(record(22, 500, randomBytes(20)));
        resolve(undefined);
      });
      socket.on('error', resolve);
      socket.resume();
    });
  await Promise.all(Array.from({ length: Number(count) }, (_, n) => begin(n)));
  console.log(open);
  process.stdin.resume().on('end', () => process.exit());
}

function askStatus() {
  const tls = JSON.parse(readFileSync(count, 'utf8'));
  const session = connectHttp2(`https://${host}:${port}`, { ...tls, rejectUnauthorized: false });
  const seen = { ended: 'none', bytes: 0 };
  const tell = () => {
    console.log(JSON.stringify(seen));
    process.exit();
  };
  session.on('error', tell);
  const headers = { ':method': 'POST', ':path': '/claudecluster.v1.ClusterService/GetStatus', te: 'trailers' };
  const call = session.request({ ...headers, 'content-type': 'application/grpc' });
  /** @param {import('node:http2').IncomingHttpHeaders} given */
  const note = (given) => {
    seen.ended = String(given['grpc-status'] ?? seen.ended);
  };
  call.on('response', note).on('trailers', note).on('error', tell).on('close', tell);
  call.on('data', (chunk) => {
    seen.bytes += chunk.length;
  });
  call.end(Buffer.alloc(5)); // one message, and it is empty
}

const command = { frames: sendFrames, 'half-open': holdOpen, status: askStatus }[what];
if (command === undefined) throw new Error(`unknown command ${what}`);
await command();
