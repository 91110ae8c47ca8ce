import { expect, it } from 'vitest';
import { shortenStackTraces } from '../../guard/service/verdict/stack-traces.ts';
import { adviseOnOutput } from './output-advice.ts';

const release = `/var/lib/claudecluster/services/shop/releases/${'a'.repeat(64)}`;

it.each([
  `Error: EROFS: read-only file system, open '${release}/log/a'`,
  "Error: EROFS: read-only file system, copyfile '/etc/passwd' -> 'log/a'",
  `worker.1: Error: ENOENT: no such file or directory, mkdir '${release}/log/a'`,
  "OSError: [Errno 30] Read-only file system: '/var/lib/claudecluster/build/app/log/a'",
  "-e:1:in `write': Read-only file system @ rb_sysopen - log/a (Errno::EROFS)\r",
  `Errno::EROFS: Read-only file system @ dir_s_mkdir - ${release}/log/a`,
  'PHP Warning:  file_put_contents(log/a): Failed to open stream: Read-only file system in a.php on line 1',
  'PHP Warning:  touch(): Unable to create file log/a because Read-only file system in a.php on line 1',
  'panic: open ./log/a: read-only file system',
  'java.io.FileNotFoundException: log/a (Read-only file system)',
  `java.nio.file.AccessDeniedException: ${release}/log/a`,
  'sh: 1: cannot create log/a: Read-only file system',
  'bash: line 1: log/a: Read-only file system',
  'mkdir: cannot create directory ‘log/a’: Read-only file system',
  'Error: unable to open database "log/a": unable to open database file',
])('a write to the release gets its path and both fields: %s', (text) => {
  const withoutSandbox = text.replace(/read-only file system/i, 'Permission denied');
  for (const line of [text, withoutSandbox])
    expect(adviseOnOutput([line]).join()).toMatch(/cannot write log\/a[,.] .*release is read-only.*`data`.*`writable`/);
});

it.each([
  [`java.nio.file.FileSystemException: ${release}/tmp: Read-only file system`, 'cannot write tmp,'],
  ['PHP Warning:  mkdir(): Read-only file system in a.php on line 1', 'cannot write a directory,'],
  ['Error: stepping, attempt to write a readonly database (8)', 'SQLite cannot write its database'],
  ['Error: unable to open database file', 'not the file'],
  ["touch: cannot touch '/var/log/a': Read-only file system", 'Use $STATE_DIRECTORY'],
  ['   - Missing environment variable "PORT"', '`PORT: 3333`'],
  ['/system.slice/shop.service is not a snap cgroup', 'ubuntu.md#browsers'],
])('the advice fits %s', (text, wanted) => {
  expect(adviseOnOutput([text]).join()).toContain(wanted);
});

it.each([
  'ERROR:  permission denied for table users',
  'Error: listen EACCES: permission denied 0.0.0.0:80',
  'Permission denied - bind(2) for "0.0.0.0" port 80 (Errno::EACCES)',
  "Error: EACCES: permission denied, open '/etc/shadow'",
  'sh: 1: ./start: Permission denied',
  'bash: line 1: bin/rails: Permission denied',
  'git@example.com: Permission denied (publickey).',
  "Error: ENOENT: no such file or directory, open 'log/a'",
  '- Missing environment variable "DB_PORT"',
])('another error gets no advice: %s', (text) => {
  expect(adviseOnOutput([text])).toEqual([]);
});

const denied = 'open log/ann: read-only file system';

it('a reader who does not get the output gets the fields without the path', () => {
  expect(adviseOnOutput([denied], { hidesPath: true }).join()).toMatch(/^it cannot write a file,.*`writable`/);
});

it("a trial's evidence keeps the write, although a long report follows it", () => {
  const evidence = shortenStackTraces([denied, ...Array<string>(200).fill('worker exits')]).slice(-30);
  expect(adviseOnOutput(evidence).join()).toContain('log/ann');
});

it.each([
  ['var/a.db', /^[^`]*`data`/],
  ['var/cache', /^[^`]*`data`/],
  ['tmp/cache/page', /^[^`]*`writable`/],
])('the advice for the file %s names `data` first, unless it lies in a cache', (path, wanted) => {
  expect(adviseOnOutput([`open ${path}: read-only file system`]).join()).toMatch(wanted);
});

const withData = { data: { service: 'shop', paths: ['uploads'] } };
const state = '/var/lib/private/claudecluster-services/shop';
const chown = `chown -R --reference=${state} ${state}/.claudecluster-data`;

it.each([
  "touch: cannot touch 'uploads/a': Permission denied",
  `Error: EACCES: permission denied, open '${release}/uploads/a'`,
  `PermissionError: [Errno 13] Permission denied: '${state}/.claudecluster-data/uploads/a'`,
  'Error: stepping, attempt to write a readonly database (8)',
])('a denied write to `data` names the chown, and does not blame the release: %s', (text) => {
  const advice = adviseOnOutput([text], withData);
  expect(advice[0]).toContain(chown);
  expect(advice.join()).not.toContain('release is read-only');
});

it('a denied write of an image to `data` also names the chmod for the read-only copies of 0.8.0', () => {
  const image = { workdir: '/app', writable: [], data: ['uploads'] };
  const output = ["Error: EACCES: permission denied, open '/app/uploads/logs/a'"];
  const chmod = `chmod -R u+w ${state}/.claudecluster-data`;
  expect(adviseOnOutput(output, { ...withData, image })).toEqual([expect.stringContaining(chmod)]);
  expect(adviseOnOutput(["touch: cannot touch 'uploads/a': Permission denied"], withData).join()).not.toContain(chmod);
});

it("a denied write to an image's `data` names the chown", () => {
  const image = { workdir: '/app', data: ['/app/uploads'], writable: [] } as never;
  const options = { image, data: { service: 'shop', paths: ['/app/uploads'] } };
  const advice = adviseOnOutput(["touch: cannot touch 'uploads/a': Permission denied"], options);
  expect(advice).toEqual([expect.stringContaining(chown)]);
});

it.each([
  "touch: cannot touch 'uploads-old/a': Permission denied",
  'Error: unable to open database "db/a": unable to open database file',
])('a denied write beside `data` names no chown: %s', (text) => {
  expect(adviseOnOutput([text], withData)).toEqual([expect.stringContaining('release is read-only')]);
});
