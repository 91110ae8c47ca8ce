// A web application that answers with its version, and finishes open requests before it stops.
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { Server as Listener } from 'node:net';

const { name, version } = JSON.parse(readFileSync(new URL('package.json', import.meta.url), 'utf8'));

const server = createServer((request, response) => {
  response.setHeader('content-type', 'text/plain');
  response.end(request.url === '/healthz' ? 'ok\n' : `${name} ${version}\n`);
});

// With `socket: true` the port is already open, as descriptor 3.
const listenOn = process.env.LISTEN_FDS
  ? { fd: 3, backlog: 4096 }
  : { port: Number(process.env.PORT ?? 3000), host: process.env.HOST };

// The load balancer must close an idle connection first. Otherwise it may send a request into a closing one.
server.keepAliveTimeout = 125_000;

server.listen(listenOn, () => {
  console.log(`${name} ${version} listens on port ${server.address().port}`);
});

process.on('SIGTERM', () => {
  // Otherwise a busy keep-alive connection would stay open until SIGKILL.
  server.maxRequestsPerSocket = 1;
  server.keepAliveTimeout = 1000;
  // In Node.js 26, server.close() also ends a new connection whose request is still on its way.
  Listener.prototype.close.call(server, () => process.exit(0));
  setTimeout(() => server.closeIdleConnections(), 1000);
});
