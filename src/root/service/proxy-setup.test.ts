/** The setup of the proxy, with a stand-in for systemctl. */
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { siteFile } from '../../guard/proxy/files.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { installedProxy, readProxyState } from '../../systemd/proxy.ts';
import { proxyUnits } from '../../systemd/service-paths.ts';
import { setUpProxy } from './proxy-setup.ts';

it('after a boot with a mistake in config.yaml, the proxy runs with the settings that last worked', async () => {
  const root = tempDir('proxy-setup');
  onTestFinished(() => removeDir(root));
  const host = hostPaths(root);
  const proxy = installedProxy(host);
  const write = (path: string, text = ''): void => {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  };
  const systemctl = async ([verb, , unit]: string[]): Promise<string> => {
    if (verb !== 'start' || unit !== proxyUnits.service) return '';
    write(join(proxy.dir, 'admin.sock'));
    symlinkSync('id', join(root, `run/systemd/units/invocation:${unit}`));
    return '';
  };
  const boot = async (config: string) => {
    rmSync(join(root, 'run'), { recursive: true, force: true });
    for (const dir of ['systemd/units', 'claudecluster/services'])
      mkdirSync(join(root, 'run', dir), { recursive: true });
    write(host.nodeConfig, config);
    await setUpProxy(
      host,
      systemctl,
      () => {},
      () => null,
    );
    return { runs: proxy.isRunning(), ...readProxyState(host) };
  };
  const good = 'proxy: { listen: "127.0.0.1:8080" }';
  expect(await boot(good)).toEqual({ runs: false, settings: null, problem: null });

  write(siteFile(proxy, 'shop'));
  const settings = { http: '127.0.0.1:8080' };
  expect(await boot(good)).toMatchObject({ runs: true, settings, problem: null });
  const problem = { seen: expect.stringContaining('proxy.listen') };
  expect(await boot('proxy: { listen: 8080 }')).toMatchObject({ runs: true, settings, problem });
  const dropIn = join(root, `run/systemd/system/${proxyUnits.socket}.d/10-release.conf`);
  expect(readFileSync(dropIn, 'utf8')).toBe('[Socket]\nListenStream=127.0.0.1:8080\nListenStream=7443\n');
});
