// The program of `startMeter` in meter.ts. It passes requests on to the S3 server, and counts them for each of its two
// ports. It prints the ports, and then the counts for each line of standard input.
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import { createInterface } from 'node:readline';

/** @import { AddressInfo } from 'node:net' */
/** @import { Traffic } from './meter.ts' */

/** @type {{ host: string, port: number, pem: string }} */
const { host, port, pem } = JSON.parse(process.argv[2] ?? '');
const counts = { plain: { requests: 0, uploadedBytes: 0 }, secure: { requests: 0, uploadedBytes: 0 } };

/** @type {(traffic: Traffic) => import('node:http').RequestListener} */
const passOn = (traffic) => (asked, answer) => {
  traffic.requests += 1;
  asked.on('data', (chunk) => {
    traffic.uploadedBytes += chunk.length;
  });
  // The signature covers the header Host, so it stays as it is.
  const onward = request({ host, port, method: asked.method, path: asked.url, headers: asked.headers }, (reply) =>
    reply.pipe(answer.writeHead(reply.statusCode ?? 502, reply.rawHeaders)),
  );
  asked.pipe(onward.on('error', () => answer.destroy()));
};

const plain = createServer(passOn(counts.plain)).listen(0, host);
const secure = createSecureServer({ key: pem, cert: pem }, passOn(counts.secure)).listen(0, host);
await Promise.all([once(plain, 'listening'), once(secure, 'listening')]);
const [plainPort, securePort] = [plain, secure].map((server) => /** @type {AddressInfo} */ (server.address()).port);
console.log(JSON.stringify({ plain: plainPort, secure: securePort }));
for await (const _ of createInterface({ input: process.stdin })) console.log(JSON.stringify(counts));
process.exit();
