import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { startWebClient } from './web-client.ts';

it.each([
  [['ok', 'reset'], { direct: 1, retried: 0, failed: 0 }, ['ok']],
  [['reset', 'ok'], { direct: 0, retried: 1, failed: 0 }, [null, 'ok']],
  [['reset', 'error'], { direct: 0, retried: 0, failed: 1 }, [null, null]],
])("the demo's client counts one request to the hosts %j as %j", async (behaviours, counts, answers) => {
  const server = createServer((request, response) => {
    if (request.url === '/reset') response.destroy();
    else response.writeHead(request.url === '/ok' ? 200 : 500).end('ok\n');
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const hosts = behaviours.map((nodeId) => ({ nodeId, url: `http://127.0.0.1:${port}/${nodeId}` }));

  const { periods, ...counted } = await startWebClient(hosts, 0).stop();
  expect(counted).toEqual(counts);
  expect(periods.map(({ answer }) => answer)).toEqual(answers);
});
