/** pm2 behind Debian's Caddy, on one server. The script uploads and builds, and `pm2 reload` replaces its restart. */
import { execFile } from 'node:child_process';
import { copyFileSync, cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { parse, stringify } from 'yaml';
import type { Host } from '../../../test/hosts/support/host.ts';
import { hostTree } from '../../../test/hosts/support/tree.ts';
import { type App, cached } from './apps.ts';
import { createCertificate, readCertificate } from './certificate.ts';
import { buildCommand, type DeployMethod, filesOf } from './methods.ts';
import { type Site, ways } from './site.ts';
import type { Source } from './sources.ts';

const version = '7.1.5';
const ecosystem = '/srv/shop/ecosystem.yaml';
const state = '/var/lib/shop';

/** Without these variables, pm2 reports to its maker at its first start and once a day. */
const launcher = `#!/bin/sh
export PM2_DISCRETE_MODE=true PM2_DISABLE_VERSION_CHECK=true PM2_NO_INTERACTION=true PM2_HOME=/root/.pm2
exec node /opt/pm2/node_modules/pm2/bin/pm2 "$@"
`;

/** Installs both programs, and starts pm2's daemon in a unit, as `pm2 startup` does. */
export async function installPm2({ hosts }: Site): Promise<void> {
  const host = hosts[0] as Host;
  const install = ['install', '--ignore-scripts', `pm2@${version}`];
  const installed = await cached(install.join(' '), (dir) => promisify(execFile)('npm', [...install, '--prefix', dir]));
  cpSync(installed, join(host.root, 'opt/pm2'), { recursive: true, verbatimSymlinks: true });
  writeFileSync(join(host.root, 'usr/local/bin/pm2'), launcher, { mode: 0o755 });
  const forking = ['--service-type=forking', '--property=PIDFile=/root/.pm2/pm2.pid'];
  await host.ok(['systemd-run', '--unit=pm2', ...forking, 'pm2', 'ping']);
  // The package's own unit would start at boot, with the admin API.
  copyFileSync(join(await hostTree(['caddy']), 'usr/bin/caddy'), join(host.root, 'usr/bin/caddy'));
  copyFileSync(join(ways, 'pm2/Caddyfile'), join(host.root, 'etc/Caddyfile'));
}

function ecosystemOf({ run, ready }: App): string {
  const { apps } = parse(readFileSync(join(ways, 'pm2/ecosystem.yaml'), 'utf8')) as { apps: object[] };
  const [, script, ...args] = run.replace('$STATE_DIRECTORY', state).split(' ');
  return stringify({ apps: [{ ...apps[0], script, args, listen_timeout: ready * 1_000 }] });
}

/** @param host has had `installPm2` */
export const pm2On = (host: Host, source: Source): DeployMethod => ({
  name: 'pm2 and Caddy',
  files: filesOf('pm2/ecosystem.yaml', 'pm2/Caddyfile', 'build.sh'),
  store: '/srv/shop',
  async add(site, app) {
    await host.ok(['mkdir', '-p', '/srv/shop/releases', state]);
    writeFileSync(join(host.root, ecosystem), ecosystemOf(app));
    await createCertificate(site, app);
    const unit = ['--unit=caddy', '--collect', '--uid=root', `--setenv=DOMAIN=${app.domain}`];
    await host.ok(['systemd-run', ...unit, 'caddy', 'run', '--config', '/etc/Caddyfile']);
  },
  async remove() {
    await host.ok(['systemctl', 'stop', 'caddy']);
    await host.ok(['pm2', 'delete', 'shop']);
    await host.ok(['rm', '-rf', '/srv/shop', state]);
  },
  deploy: () => buildCommand(source, `HOST=${host.name}`, `RESTART=pm2 startOrReload ${ecosystem}`),
  exportCa: async (site) => readCertificate(site),
});
