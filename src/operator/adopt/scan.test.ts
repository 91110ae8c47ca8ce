import { chmodSync, mkdirSync, mkdtempSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { findCode } from '../../root/adopted/find-code.ts';
import { parseSpanMs, parseUnit, variablesOf, whyRoot } from '../../systemd/unit-settings.ts';
import { type ScanRequest, scanCode } from './scan.ts';

const root = tempDir('adopt-scan');
afterAll(() => removeDir(root));

const command = (line: string, setting = 'ExecStart', flags = ''): string =>
  `${setting}Ex={ path=${line.split(' ')[0]} ; argv[]=${line} ; flags=${flags} ; pid=0 ; code=(null) ; status=0/0 }`;

it.each([
  ['/usr/bin/node dist/server.js', '/srv/shop', '/srv/shop'],
  ['/home/a/.nvm/v22/bin/npm start', '!/home/a/shop/', '/home/a/shop'],
  ['/usr/bin/node /srv/shop/dist/server.js', '/var/lib/shop', '/srv/shop'],
  ['/opt/venvs/shop/bin/gunicorn -c /etc/shop/conf.py app:app', '/srv/shop', '/srv/shop'],
  ['/srv/shop/.venv/bin/gunicorn app:app', '', '/srv/shop'],
  ['/opt/shop/bin/shop', '/', '/opt/shop'],
  ['/usr/local/bin/gitea web', '/var/lib/gitea', '/usr/local/bin/gitea'],
  ['/usr/bin/java -jar /opt/shop.jar', '', '/opt/shop.jar'],
  ['/usr/bin/python3 -m shop', '/home/a', ''],
])('the code of "%s" in "%s" is "%s"', (line, cwd, code) => {
  expect(findCode(parseUnit(`${command(line)}\nWorkingDirectory=${cwd}`))).toBe(code);
});

it("a unit gives releases root's rights through its user, a command, a capability or a group", () => {
  const why = (rows: string, uid = 33, name = 'shop') =>
    whyRoot(parseUnit(`User=shop\n${rows}`), { uid, groups: [{ gid: 7, name }] });
  const prepare = (flags = '') => command('/bin/sh -c one\ntwo', 'ExecStartPre', flags);
  writeFileSync(join(root, 'old.conf'), '[Service]\nPermissionsStartOnly = true\n');
  expect(why(`${prepare('ignore-failure')}\nAmbientCapabilities=cap_net_bind_service`)).toBe('');
  expect(why('', 0)).toContain('User=shop');
  expect(why(prepare('ignore-failure privileged'))).toContain('ExecStartPre=+/bin/sh');
  expect(why(prepare('no-setuid'))).toContain('=!');
  expect(why(`${prepare()}\nDropInPaths=${root}/old.conf`)).toContain('PermissionsStartOnly');
  expect(why('AmbientCapabilities=cap_setuid')).toContain('CAP_SETUID');
  expect(why('', 33, 'docker')).toContain('group docker');
});

it("a unit's variables and stop time are read as systemd prints them", () => {
  writeFileSync(join(root, 'env'), 'PORT=4000\n');
  const unit = parseUnit(`Environment=PORT=1 "A=x \\"y\\" \\$z=1"\nEnvironmentFiles=${root}/env (ignore_errors=no)`);
  expect(variablesOf(unit)).toEqual({ PORT: '4000', A: 'x "y" $z=1' });
  expect(['1min 30s', '1.500000s', 'infinity'].map(parseSpanMs)).toEqual([90_000, 1_500, Number.POSITIVE_INFINITY]);
});

function codeWith(...files: string[]) {
  const code = mkdtempSync(join(root, 'code-'));
  for (const file of files) {
    mkdirSync(dirname(join(code, file)), { recursive: true });
    writeFileSync(join(code, file), '');
  }
  const defaults = {
    code,
    uid: statSync(code).uid,
    groups: [],
    written: [],
    declared: [],
    envFiles: [],
    keep: [],
    asCode: [],
  };
  const kept = (request: Partial<ScanRequest> = {}) =>
    scanCode({ ...defaults, ...request }).kept.map(({ path }) => path);
  return { code, kept };
}

it('an adoption keeps data, secrets and outward links on the host, but not modules with the name of data', () => {
  const data = ['.env', 'db/shop.sqlite', 'out.log', 'public/uploads/a.js', 'spool/queue', 'var/a'];
  const { code, kept } = codeWith(
    ...data,
    'log/format.js',
    'app/uploads/__init__.py',
    'node_modules/tmp/a',
    'src/data/a.json',
    'images/a',
    '.env.example',
  );
  symlinkSync('../shared/system', join(code, 'system'));
  symlinkSync('/usr/bin/python3', join(code, 'python'));
  expect(kept({ written: ['spool/queue'] })).toEqual([
    '.env',
    'db',
    'out.log',
    'public/uploads',
    'spool',
    'system',
    'var',
  ]);
  expect(kept({ keep: ['images'], asCode: ['var', 'db/shop.sqlite'] })).toEqual([
    '.env',
    'images',
    'out.log',
    'public/uploads',
    'system',
  ]);
});

it("an adoption keeps what the unit's user cannot read, and the only directory that it can write to", () => {
  const { code, kept } = codeWith('images/a', 'deploy-token');
  chmodSync(join(code, 'images'), 0o777);
  chmodSync(join(code, 'deploy-token'), 0o600);
  expect(kept({ uid: 4_242 })).toEqual(['deploy-token', 'images']);
});

it('an adoption refuses a database among the code, a name that a unit would misread, and a mistyped --keep', () => {
  expect(() => codeWith('shop.db').kept()).toThrow(/cannot adopt .*shop\.db/);
  expect(() => codeWith('a\nUser=root\n.log').kept()).toThrow('cannot adopt');
  expect(() => codeWith('uploads/a').kept({ keep: ['upload'] })).toThrow('has no upload');
});
