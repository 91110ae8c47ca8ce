// A web application that answers with its version, and finishes open requests before it stops.
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';

const { name, version } = JSON.parse(readFileSync(new URL('package.json', import.meta.url), 'utf8'));

const server = createServer((request, response) => {
  response.setHeader('content-type', 'text/plain');
  response.end(request.url === '/healthz' ? 'ok\n' : `${name} ${version}\n`);
});

server.listen(Number(process.env.PORT ?? 3000), process.env.HOST, () => {
  console.log(`${name} ${version} listens on port ${server.address().port}`);
});

process.on('SIGTERM', () => {
  // close() alone would wait for busy keep-alive connections until SIGKILL.
  server.maxRequestsPerSocket = 1;
  server.keepAliveTimeout = 1000;
  server.close(() => process.exit(0));
});
