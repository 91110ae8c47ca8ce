import { expect, it } from 'vitest';
import { shortenStackTraces } from '../guard/service/verdict/stack-traces.ts';
import { createErrorCollector } from './error-signs.ts';
import { adviseOnImage, adviseOnImagePort } from './image-advice.ts';
import { checkSignOfText } from './previous-texts.ts';

const image = { workdir: '/app', exposed: [80, 3000], writable: ['tmp'], data: ['/srv/files'] };
const asRoot = { ...image, user: { uid: 0, gid: 0, name: 'root', isSubstitute: false } };
const advise = (text: string): string[] => adviseOnImage(text.split('\n'), image);
const only = (text: string): unknown[] => [expect.stringContaining(text)];

it.each([
  'nginx: [emerg] bind() to 0.0.0.0:80 failed (13: Permission denied)',
  "    socket.socket().bind(('',80))\nPermissionError: [Errno 13] Permission denied",
  '-e:1:in `initialize\': Permission denied - bind(2) for "0.0.0.0" port 80 (Errno::EACCES)',
  'Error: listen EACCES: permission denied 0.0.0.0:80',
  'etcdmain: listen tcp 0.0.0.0:80: bind: permission denied',
  'Failed to listen on 0.0.0.0:80 (reason: Permission denied)',
  'httpd: bind: Permission denied',
])('an image that wants a low port is told so: %s', (text) => {
  expect(advise(text)).toEqual(only('a port below 1024. Write `port: 80` under `image`'));
  expect(adviseOnImage(text.split('\n'), { ...image, port: 80 })).toEqual([]);
});

it.each([
  '2027/01/04 11:22:33 [emerg] 1#1: bind() to [::]:81 failed (13: Permission denied)',
  'Error: listen EACCES: permission denied :::81',
  '11:22:33 listen tcp :81: bind: permission denied',
  'Permission denied - bind(2) for "0.0.0.0" port 81',
])('the advice names the low port that the image has asked for: %s', (text) => {
  expect(advise(text)).toEqual(only('`port: 81` under `image`'));
});

it.each([
  "    os.chown('f',33,33)\nOSError: [Errno 22] Invalid argument: 'f'",
  '    os.setgroups([])\n    ~~~~~~~~~~~~^^^^\nPermissionError: [Errno 1] Operation not permitted',
  "-e:1:in `chown': Invalid argument @ apply2files - f (Errno::EINVAL)",
  "-e:1:in `initgroups': Operation not permitted (Errno::EPERM)",
  "Error: EINVAL: invalid argument, chown 'f'",
  'Error: EINVAL, Invalid argument',
  "chown: changing ownership of '/data': Read-only file system",
  'worker.1: chown: f: Invalid argument',
  'error: failed switching to "www-data": operation not permitted',
  'su-exec: setgroups: Operation not permitted',
  'setpriv: setresuid failed: Invalid argument',
  'runuser: may not be used by non-root users',
  'su: must be suid to work properly',
])('an image that needs root is told so: %s', (text) => {
  expect(advise(text)).toEqual(only('it needs root. Write `user: root` under `image`'));
  expect(adviseOnImage(text.split('\n'), asRoot).join()).not.toContain('root');
});

it.each([
  ['initdb: error: cannot be run as root', 'postgres'],
  ['"root" execution of the PostgreSQL server is not permitted.', 'postgres'],
  ['java.lang.RuntimeException: can not run elasticsearch as root', '1000'],
  ['[F] Gitea is not supposed to be run as root. Sorry.', '1000'],
  ['mariadbd: Please consult the Knowledge Base to find out how to run mysqld as root!', '1000'],
  ["Error: YIKES! It looks like you're running this as root.", '1000'],
])('an image that refuses root gets the line with another user: %s', (text, user) => {
  expect(adviseOnImage([text], asRoot)).toEqual(only(`\`user: ${user}\` under \`image\``));
});

it.each([
  'Do not run Composer as root/super user!',
  'CRIT Supervisor is running as root.',
  "WARNING: Running pip as the 'root' user can result in broken permissions",
])('a warning about root gets no advice: %s', (text) => {
  expect(adviseOnImage([text], asRoot)).toEqual([]);
});

it('the line of `hostPorts` comes with a port that the manifest has left to the image', () => {
  const output = ['connect ECONNREFUSED 127.0.0.1:3306'];
  expect(adviseOnImage(output, { ...image, port: 80, defaults: ['port'] })).toEqual(
    only('`hostPorts: [3306]` and `port: 80` under `image`'),
  );
});

it.each([
  ['s6-overlay-suexec: fatal: can only run as pid 1', 's6-overlay, which must be process 1'],
  ['/package/admin/s6-overlay/libexec/preinit: fatal: /run belongs to uid 0 instead of 999', 'without s6-overlay'],
  ['s6-overlay-preinit: fatal: unable to chown /var/run/s6: Operation not permitted', 'without s6-overlay'],
  ['s6-mkdir: warning: unable to mkdir /var/run/s6: Permission denied', 'without s6-overlay'],
  ['- runit: fatal: must be run as process no 1.', 'must be process 1'],
  ['tar: wp-admin/index.php: Cannot open: Function not implemented', '`bsdtar`'],
  ["chmod: changing permissions of '/srv/files': Operation not permitted", 'set-group-ID'],
  ["Error: EPERM: operation not permitted, chmod '/srv/files'", 'set-group-ID'],
  ['tar: shared: Cannot change mode to rwxrwsr-x: Operation not permitted', 'set-group-ID'],
  ["start.sh: line 2: can't create /proc/1/fd/1: nonexistent directory", '/dev/stdout'],
  ["PermissionError: [Errno 13] Permission denied: '/proc/1/fd/2'", '/dev/stdout'],
  ['hostname: Name or service not known', '/etc/hosts'],
  ['worker.1: hostname: Temporary failure in name resolution', '/etc/hosts'],
  ['hostname: web-1: Host name lookup failure', '/etc/hosts'],
  ['hostname: web-1: Unknown host', '/etc/hosts'],
  ['Caused by: java.net.UnknownHostException: web-1: web-1: Name does not resolve', '/etc/hosts'],
  ['    address = socket.gethostbyname(socket.gethostname())', '/etc/hosts'],
])('an image that meets a limit of the sandbox gets only its remedy: %s', (text, remedy) => {
  expect(advise(text)).toEqual(only(remedy));
  const last = text.split('\n').at(-1) ?? '';
  expect(shortenStackTraces([last, ...Array(200).fill('retrying')]).slice(-30)).toContain(last);
});

it.each([
  "[WARN  tini (812)] Tini is not running as PID 1 and isn't registered as a child subreaper.",
  'To fix the problem, use the -s option or set the environment variable TINI_SUBREAPER to register Tini as a child subreaper, or run Tini as PID 1.',
  'logging to /proc/1/fd/1',
])('a harmless line about process 1 gets no advice: %s', (text) => {
  expect(advise(text)).toEqual([]);
});

it.each([
  'nginx: [emerg] mkdir() "/var/lib/nginx/body" failed (30: Read-only file system)',
  'open /a/b/c: read-only file system\nmkdir /e: read-only file system',
  'tar: data: Cannot mkdir: Read-only file system',
  's6-svscan: fatal: unable to open .s6-svscan/lock: Read-only file system',
  'Error: Read-only file system (os error 30)',
])('a write to a read-only image gets one sentence: %s', (text) => {
  expect(advise(text)).toEqual(only('is read-only. Deploy it without `image.readOnly`, or list the directory'));
});

it.each([
  'nginx: [warn] the "user" directive makes sense only if the master process runs with super-user privileges, ignored',
  'ERROR:  permission denied for table users',
  'open /proc/1/environ: permission denied',
  "Error: ENOENT: no such file or directory, mkdir '/app/tmp/a/b'",
  "PermissionError: [Errno 13] Permission denied: '/app/log/a'",
  'sqlite3.OperationalError: unable to open database file',
  "mkdir: can't create directory '/sys/fs/cgroup/a': Read-only file system",
  'sh: 1: cannot create /etc/hostname: Read-only file system',
  'sysctl: setting key "vm.overcommit_memory": Read-only file system',
  '+ chown app /srv/files',
  'java.net.UnknownHostException: db: Name or service not known',
  'ssh: Could not resolve hostname: Name or service not known',
])('another line of an image gets no advice: %s', (text) => {
  expect(advise(text)).toEqual([]);
});

it.each([
  ['nothing listens on port 20001; shop listens on 443, 8080, 9090', only('Write `port: 8080` under `image`')],
  ['connection refused on 127.0.0.1:20001; the proxy connects there', only('write `port: 80` under `image`')],
  ['GET /up returned 500', []],
])('an image that listens elsewhere gets its port: %s', (seen, advice) => {
  expect(adviseOnImagePort(checkSignOfText(seen).silentPort, { image })).toEqual(advice);
  expect(adviseOnImagePort(checkSignOfText(seen).silentPort, {})).toEqual([]);
});

it.each([
  ['nothing listens on port 81; shop listens on 22, 8080, 9000', 'write `port: 8080` under `image`'],
  ['nothing listens on port 81; shop listens on 9000', 'If 9000 is its HTTP port'],
  ['nothing listens on port 81', 'It exposes 80, so try `port: 80` under `image`'],
  ['connection refused on 127.0.0.1:20001', 'it does not listen on port 81'],
])('an image that does not listen on `image.port` gets the line to write: %s', (seen, advice) => {
  expect(adviseOnImagePort(checkSignOfText(seen).silentPort, { image: { ...image, port: 81 }, port: 8080 })).toEqual(
    only(advice),
  );
});

it.each([{ port: 3000 }, {}])('a silent image without EXPOSE and with %j is told how to run as a worker', (network) => {
  const seen = 'nothing listens on port 3000';
  const worker = 'If it is a worker that serves nothing, remove';
  expect(adviseOnImagePort(checkSignOfText(seen).silentPort, { image: { ...image, ...network, exposed: [] } })).toEqual(
    only(worker),
  );
  expect(adviseOnImagePort(checkSignOfText(seen).silentPort, { image: { ...image, ...network } })).not.toEqual(
    only(worker),
  );
});

it('a member of a quorum is not told to write `image.port`, which it cannot have', () => {
  const seen = 'nothing listens on port 4000; shop listens on 8080';
  expect(adviseOnImagePort(checkSignOfText(seen).silentPort, { image, port: 4000, quorum: {} })).toEqual(
    only('Set `port: 8080` in the manifest'),
  );
});

const refused = (port: number): string => `Error: connect ECONNREFUSED 127.0.0.1:${port}`;
const unnamed = 'ConnectionRefusedError: [Errno 111] Connection refused';
it.each([
  [[refused(3306), refused(25), refused(9200), refused(3306)], only('`hostPorts: [25, 3306, 9200]` under `image`')],
  [[unnamed, refused(9000)], only('If it is part of the image, it has not started')],
  [[unnamed], only('`hostPorts: [25, PORT]`')],
  [[unnamed, 'Error: connect ECONNREFUSED 10.0.0.1:3306'], []],
  [[refused(80), refused(25)], []],
])('with `image.port`, the output %j gets the whole line of `hostPorts`', (output, advice) => {
  expect(adviseOnImage(output, { ...image, port: 80, hostPorts: [25] })).toEqual(advice);
  expect(adviseOnImage(output, image)).toEqual([]);
});

it('an image is not told to set a `port` that the host has replaced', () => {
  const seen = 'nothing listens on port 20001; shop listens on 8080';
  expect(adviseOnImagePort(checkSignOfText(seen).silentPort, { image, port: 8080 })).toEqual(
    only('`dev up` has assigned it'),
  );
});

it('the evidence of a trial or a job keeps the signs, although a long report follows them', () => {
  const signs = ['chown: f: Invalid argument', refused(3306)];
  const output = [...signs, ...Array<string>(200).fill('Error: a worker failed')];
  expect(shortenStackTraces(output).slice(-30)).toEqual(expect.arrayContaining(signs));
  expect(createErrorCollector()(output)).toEqual(expect.arrayContaining(signs));
});

it.each([
  'Error: listen EADDRNOTAVAIL: address not available 203.0.113.7:3000',
  'OSError: [Errno 99] Cannot assign requested address',
  'nginx: [emerg] bind() to 203.0.113.7:80 failed (99: Cannot assign requested address)',
])('with its own network, "%s" gets the advice to listen on 0.0.0.0', (line) => {
  expect(adviseOnImage([line], { ...image, port: 80 })).toEqual([expect.stringContaining('listen on 0.0.0.0')]);
});

it("the guess of nginx's entrypoint at an optional step adds nothing to the advice on a failure", () => {
  const guess = '10-ipv6.sh: info: can not modify /etc/nginx/conf.d/default.conf (read-only file system?)';
  expect(advise(`${guess}\nnginx: [emerg] bind() to 0.0.0.0:80 failed (13: Permission denied)`)).toEqual(
    only('`port: 80`'),
  );
});
