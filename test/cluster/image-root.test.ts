/**
 * The ways in which start scripts use root, with Debian's programs. The tests continue from each other. The image's build
 * needs root and Debian's archive.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { buildah, buildImage, debianImage, installing } from '../apps/support/image-builder.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { withoutOverlayNote } from '../support/images.ts';
import { patience } from '../support/patience.ts';
import { tempDir } from '../support/temp.ts';

const project = tempDir('tools');
let cluster: DevCluster;
const long = { timeout: 900_000 * patience };

const supervisordConf =
  '[supervisord]\\nuser=root\\nnodaemon=true\\n[program:a]\\nuser=www-data\\ncommand=touch /tmp/done';
const nginxConf =
  'user www-data; pid /run/n.pid; error_log stderr; events {} http { access_log off; server { listen unix:/tmp/n.sock; return 200; } }';
const untilDone = 'for _ in $(seq 300); do [ -e done ] && break; sleep 0.1; done';

/** Each script creates /tmp/done once its payload runs. */
const asRoot = {
  'chown and gosu': 'chown -R www-data:www-data /srv; exec gosu www-data touch done',
  'gosu only as root': 'if [ "$(id -u)" = 0 ]; then chown www-data /srv; exec gosu www-data touch done; fi',
  'a test for root': '[ "$(id -u)" = 0 ]; touch done',
  'PUID and PGID':
    'groupmod -o -g 1500 backup; usermod -o -u 1500 backup; chown backup /srv; exec gosu backup touch done',
  su: 'su www-data -s /bin/sh -c "touch done"',
  runuser: 'runuser -u www-data -- touch done',
  setpriv: 'setpriv --reuid www-data --regid www-data --clear-groups touch done',
  sudo: 'sudo -n -u www-data touch done',
  's6-setuidgid': 'PATH=$PATH:/usr/lib/execline/bin s6-setuidgid www-data touch done',
  supervisord: `printf '${supervisordConf}' > s.conf; supervisord -c s.conf & ${untilDone}; kill $!`,
  cron: `echo '@reboot www-data touch /tmp/done' > /etc/cron.d/a; chmod 644 /etc/cron.d/a; cron -f & ${untilDone}; kill $!`,
  nginx: `echo '${nginxConf}' > n.conf; nginx -e stderr -c /tmp/n.conf; curl -sfm 30 --unix-socket n.sock http://a && touch done`,
};
const startingItself = 'if [ "$(id -u)" = 0 ]; then chown -R mail /srv; exec gosu mail "$0" "$@"; fi; touch done';
const postgres = 'mkdir pg; chown postgres pg; gosu postgres /usr/lib/postgresql/*/bin/initdb -N pg; touch done';

async function cli(...args: string[]): Promise<string> {
  const { stdout, stderr, code } = await cluster.cli(args, { timeoutMs: long.timeout });
  return `${stdout}${stderr}exit ${code}
`;
}

/** Becomes the script, as an entrypoint does. */
const runAsMain = (script: string): Promise<string> =>
  cli('run', 'tools', '--', 'sh', '-c', `printf '#!/bin/sh -e\n%s' "$1" > a; chmod +x a; exec ./a`, 'sh', script);
const run = (script: string): Promise<string> => runAsMain(`(${script}\n); test -e /tmp/done`);

function deploy(settings: object): Promise<string> {
  const image = { archive: 'image.tar', ...settings };
  const manifest = { name: 'tools', image, writable: ['/etc', '/var/lib/nginx'], soak: '2s', stop: '1s' };
  writeFileSync(join(project, 'claudecluster.yaml'), JSON.stringify(manifest));
  return cli('deploy', project, '--yes');
}

/** Deploys with the line that a failure has named. */
async function follow(failure: string): Promise<void> {
  const [, line = ''] = /`(user: [^`]+)`/.exec(failure) ?? [];
  expect(line, failure).not.toBe('');
  expect(await deploy(parse(line))).toMatch(/exit 0\n$/);
}

beforeAll(async () => {
  const packages = ['gosu', 'sudo', 's6', 'execline', 'supervisor', 'cron', 'nginx', 'curl', 'postgresql'];
  const image = await buildImage(
    'root-tools',
    `FROM ${await debianImage()}
${installing(packages)}
RUN rm -rf /usr/lib/*/libLLVM* /usr/lib/*/libz3* /var/lib/postgresql/*
RUN printf '%s\\n' '#!/bin/sh -e' '${startingItself}' 'exec "$@"' > /enter.sh && chmod +x /enter.sh
WORKDIR /tmp
CMD ["sleep", "infinity"]`,
  );
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
  await buildah('push', image, `docker-archive:${join(project, 'image.tar')}`);
  expect(await deploy({})).toMatch(/runs as root of its own user namespace.*exit 0\n$/s);
}, 2 * long.timeout);
afterAll(() => cluster?.stop(), long.timeout);

it.each(Object.entries(asRoot))('%s works by default', async (_, script) => {
  expect(await run(script)).toMatch(/exit 0\n$/);
});

it('PostgreSQL works with the line that its failure names', long, async () => {
  await follow(await run(postgres));
  expect(await run(postgres)).toMatch(/owned by user "postgres".*exit 0\n$/s);
});

it('a step that needs root then names root again', long, async () => {
  await follow(await run(asRoot.runuser));
  expect(await run(asRoot.runuser)).toMatch(/exit 0\n$/);
});

it('an entrypoint that starts itself again as another user works by default', long, async () => {
  const deployed = await deploy({ entrypoint: ['/enter.sh'] });
  expect(deployed).toMatch(/ordinary user mail \(8\) instead of root, because its start script.*exit 0\n$/s);
  expect(withoutOverlayNote(await cli('run', 'tools', '--', 'ls', 'done'))).toBe('done\nexit 0\n');
});

it('as root, it fails its deployment instead of looping, and works with the line that this names', long, async () => {
  const failure = await deploy({ entrypoint: ['/enter.sh'], user: 'root' });
  expect(failure).toMatch(/keeps starting itself.*exit 4\n$/s);
  await follow(failure);
  expect(withoutOverlayNote(await runAsMain(startingItself))).toBe('exit 0\n');
});
