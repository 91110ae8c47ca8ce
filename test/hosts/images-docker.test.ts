/**
 * Debian 13's Docker builds with BuildKit, inside a test host that is also the workstation. The Dockerfile has no RUN,
 * which would need nested containers.
 */
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { useHosts } from './support/cluster.ts';
import { deploy, expectCommitted, waitForAnswer } from './support/services.ts';

const { at } = useHosts(1, { also: ['docker.io', 'docker-cli', 'docker-buildx'], debians: ['13'], plainDisk: true });

const dockerfile = `FROM scratch AS web
ARG VERSION
COPY --link busybox /bin/httpd
WORKDIR /app
COPY <<END index.html
shop $VERSION
END
CMD ["httpd", "-f", "-p", "3000"]
FROM web
COPY missing /
`;

async function startDocker(store: string, settings: object): Promise<void> {
  const withoutNetwork = { bridge: 'none', iptables: false, 'ip-forward': false };
  const config = { ...withoutNetwork, 'data-root': `/var/lib/docker-${store}`, ...settings };
  mkdirSync(join(at(0).root, 'etc/docker'), { recursive: true });
  writeFileSync(join(at(0).root, 'etc/docker/daemon.json'), JSON.stringify(config));
  await at(0).run(['systemctl', 'reset-failed']);
  const { code } = await at(0).run(['systemctl', 'restart', 'docker']);
  expect(code, await at(0).ok(['journalctl', '-u', 'docker', '-n', '20'])).toBe(0);
}

it.for([
  { store: 'classic', version: '1.0.0', settings: { 'storage-driver': 'vfs' } },
  {
    store: 'containerd',
    version: '2.0.0',
    settings: { 'storage-driver': 'native', features: { 'containerd-snapshotter': true } },
  },
])("BuildKit and `docker save` deploy with Docker's $store store", async ({ store, version, settings }) => {
  await startDocker(store, settings);
  const app = { name: 'shop', version, dir: `/root/${store}` };
  const dir = join(at(0).root, app.dir);
  const useImage = (image: string) =>
    writeFileSync(join(dir, 'claudecluster.yaml'), `name: shop\nport: 3000\nsoak: 0s\nimage: ${image}\n`);
  const dryRun = async () =>
    JSON.parse(await at(0).ok(['claudecluster', 'deploy', app.dir, '--version', version, '--dry-run', '--json']));
  mkdirSync(dir);
  copyFileSync('/bin/busybox', join(dir, 'busybox'));
  writeFileSync(join(dir, 'Dockerfile'), dockerfile);

  useImage(`{dockerfile: Dockerfile, target: web, args: {VERSION: ${version}}}`);
  const { planHash } = await dryRun();
  expect(await dryRun()).toMatchObject({ planHash, refusals: [] });
  expectCommitted(await deploy(at(0), app));
  await waitForAnswer(at(0), app);
  const images = await at(0).ok(['docker', 'images', '--format', '{{.Repository}}:{{.Tag}}']);
  expect(images).toBe('localhost/claudecluster/shop:latest\n');

  await at(0).ok(['docker', 'save', '-o', `${app.dir}/shop.tar`, images.trim()]);
  useImage('{archive: shop.tar}');
  expect(await dryRun()).toMatchObject({ unchanged: true });
});
