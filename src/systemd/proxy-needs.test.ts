import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { checkHaproxy, checkPorts } from './proxy-needs.ts';

it.each([
  ['HAProxy version 2.6.12-1+deb12u3', undefined],
  ['HAProxy version 3.0.11-1+deb13u4', undefined],
  ['HA-Proxy version 2.2.9-2', 'HAProxy 2.2 is too old'],
  [null, 'HAProxy is not installed'],
])('a host with %s has the problem: %s', (version, seen) => {
  const dir = tempDir('haproxy');
  onTestFinished(() => removeDir(dir));
  if (version !== null) writeFileSync(join(dir, 'haproxy'), `#!/bin/sh\necho '${version}'\n`, { mode: 0o755 });
  expect(checkHaproxy(join(dir, 'haproxy'))?.seen).toBe(seen);
});

it("a program on the proxy's port is named with the setting that avoids it, unless it has another address", async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const check = (http: string, peer = ':1') => checkPorts({ http, https: null, peer, trusted: [] }, [], '/proc/net');
  const seen = expect.stringMatching(
    new RegExp(`^.+ \\((process ${process.pid}|.+\\.service)\\) listens on port ${port}$`),
  );
  for (const host of ['', '0.0.0.0', '127.0.0.1'])
    expect(check(`${host}:${port}`)).toEqual({
      seen,
      next: expect.stringMatching(/^on that host, .*disable.*proxy\.listen/),
    });
  expect(check(':2', `:${port}`)).toEqual({ seen, next: expect.stringContaining('proxy.peerPort') });
  expect(check(`127.0.0.2:${port}`)).toBeNull();
});
