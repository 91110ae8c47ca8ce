/** Users copy the Node.js example's handler of SIGTERM, so it must lose no request. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { application, get } from '../support/applications.ts';
import { waitFor } from '../support/wait.ts';

it('the example answers a connection that it has accepted before SIGTERM, closes an idle one, and exits', async () => {
  const { path } = application('node', '1.0.0');
  const child = spawn(process.execPath, [join(path, 'server.js')], { env: { PORT: '0', HOST: '127.0.0.1' } });
  onTestFinished(() => void child.kill('SIGKILL'));
  const exited = once(child, 'exit');
  const [line] = await once(child.stdout, 'data');
  const port = Number(/port (\d+)/.exec(String(line))?.[1]);
  const [late, idle] = [connect(port, '127.0.0.1'), connect(port, '127.0.0.1')];
  const request = 'GET /healthz HTTP/1.1\r\nhost: example\r\n\r\n';
  const answer = text(late);
  // The server accepts in order, so this answer shows that it has both connections.
  idle.write(request);
  await once(idle, 'data');

  child.kill('SIGTERM');
  const isRefused = () =>
    get(`http://127.0.0.1:${port}`).then(
      () => false,
      () => true,
    );
  await waitFor('the port to close', isRefused, { timeoutMs: 30_000, everyMs: 5 });
  late.write(request);
  expect(await answer).toMatch(/^HTTP\/1.1 200 /);
  expect(await exited).toEqual([0, null]);
});
