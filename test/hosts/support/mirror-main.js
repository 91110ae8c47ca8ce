// The server of mirror.ts: `node mirror-main.js DIR ADDRESS`. Each file of DIR is named after the path that it answers.
// It prints its port, appends each request to DIR/requests, and ends with its standard input.
import { appendFileSync, createReadStream, statSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { pipeline } from 'node:stream';

const [dir = '', address = ''] = process.argv.slice(2);

const server = createServer((request, response) => {
  const path = decodeURIComponent(new URL(request.url ?? '', 'http://mirror').pathname);
  appendFileSync(join(dir, 'requests'), `${path}\n`);
  // npm's audit.
  if (request.method === 'POST') return void request.resume().on('end', () => response.end('{}'));
  const file = join(dir, encodeURIComponent(path));
  const stats = statSync(file, { throwIfNoEntry: false });
  if (stats === undefined) return void response.writeHead(404).end();
  const isPage = path.endsWith('/');
  response.writeHead(200, {
    'content-length': stats.size,
    'content-type': isPage ? 'text/html' : 'application/octet-stream',
    // As on the real servers, archives never change. pip caches nothing without it.
    'cache-control': /\.(tgz|gz|whl)$/.test(path) ? 'max-age=31536000, immutable' : 'no-cache',
  });
  pipeline(createReadStream(file), response, () => {});
});
server.listen(0, address, () => console.log(/** @type {import('node:net').AddressInfo} */ (server.address()).port));
process.stdin.on('close', () => process.exit()).resume();
