import { expect, it } from 'vitest';
import { shortenStackTraces } from '../guard/service/stack-traces.ts';
import { createErrorCollector } from './error-signs.ts';
import { adviseOnImage, adviseOnImagePort } from './image-advice.ts';

const image = { workdir: '/app', exposed: [80, 3000], writable: ['tmp'], data: ['/srv/files'] };
const advise = (text: string): string[] => adviseOnImage(text.split('\n'), image, false);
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
  expect(advise(text)).toEqual(only('a port below 1024'));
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
  expect(advise(text)).toEqual(only('it needs root'));
});

it.each([
  ['nginx: [emerg] mkdir() "/var/lib/nginx/body" failed (30: Read-only file system)', '/var/lib/nginx'],
  ['nginx: [emerg] open() "/var/log/nginx/error.log" failed (13: Permission denied)', '/var/log/nginx'],
  ['  File "<frozen os>", line 225, in makedirs\nOSError: [Errno 30] Read-only file system: \'media\'', '/app/media'],
  ["PermissionError: [Errno 13] Permission denied: '/app/log/a'", '/app/log'],
  ["Error: ENOENT: no such file or directory, mkdir '/app/.next/cache'", '/app/.next/cache'],
  ['listen unix /sockets/app.sock: bind: permission denied', '/sockets'],
  ['Errno::EROFS: Read-only file system @ rb_sysopen - /app/log/a', '/app/log'],
  ["mkdir: can't create directory '/data/': Read-only file system", '/data'],
  ['open /a/b/c: read-only file system\nopen /a/d: read-only file system\nmkdir /e: read-only file system', '/a, /e'],
])('a write to an image gets both whole lines: %s', (text, dirs) => {
  expect(advise(text)).toEqual(only(`\`writable: [tmp, ${dirs}]\``));
  expect(advise(text)).toEqual(only(`\`data: [/srv/files, ${dirs}]\``));
});

it.each([
  ['app.db', '`writable: [/app]`'],
  ['/etc/app.conf', '`writable: [tmp, /etc]`'],
  ['/app.pid', 'write to /tmp'],
  ['/srv/beside-data', 'write to /tmp'],
  ['/a]`b/c', 'cannot write a file'],
])('no line of `data` covers the code, the system or another mount: %s', (path, wanted) => {
  const advice = advise(`open ${path}: read-only file system`);
  expect(advice).toEqual(only(wanted));
  expect(advice.join()).not.toContain('`data: ');
});

it.each([
  'nginx: [warn] the "user" directive makes sense only if the master process runs with super-user privileges, ignored',
  'ERROR:  permission denied for table users',
  'open /proc/1/environ: permission denied',
  "Error: ENOENT: no such file or directory, mkdir '/app/tmp/a/b'",
  '+ chown app /srv/files',
])('another line of an image gets no advice: %s', (text) => {
  expect(advise(text)).toEqual([]);
});

it('a reader who does not get the output of an image gets no path', () => {
  expect(adviseOnImage(['open /ann/a: read-only file system'], image, true)).toEqual(only('cannot write a file,'));
});

it.each([
  ['nothing listens on port 20001; shop listens on 8080, 9090', only('`port: 8080`')],
  ['connection refused on 127.0.0.1:20001; the proxy connects there', only('`port: 3000`')],
  ['GET /up returned 500', []],
])('an image that listens elsewhere gets its port: %s', (seen, advice) => {
  expect(adviseOnImagePort(seen, { image })).toEqual(advice);
  expect(adviseOnImagePort(seen, {})).toEqual([]);
});

it('an image is not told to set a `port` that the host has replaced', () => {
  const seen = 'nothing listens on port 20001; shop listens on 8080';
  expect(adviseOnImagePort(seen, { image, port: 8080 })).toEqual(only('`dev up` has assigned it'));
});

it('the evidence of a trial or a job keeps the sign, although a long report follows it', () => {
  const output = ['chown: f: Invalid argument', ...Array<string>(200).fill('a worker failed')];
  expect(shortenStackTraces(output).slice(-30)).toContain(output[0]);
  expect(createErrorCollector()(output)).toContain(output[0]);
});
