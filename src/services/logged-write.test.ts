import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { repoRoot } from '../../test/support/cli.ts';
import { parseDeniedWrite } from './denied-write.ts';
import { writeSigns } from './log-signs.ts';
import { parseLoggedWrite } from './logged-write.ts';

const hash = 'a'.repeat(64);
const release = `/var/lib/claudecluster/services/shop/releases/${hash}`;
const directory = { writable: ['tmp'], data: ['storage'] };
const image = { writable: [], data: ['/data'], workdir: '/app' };
const denied = "EROFS: read-only file system, open 'uploads/a.png'";

/** Each program has printed its line on a read-only mount. */
it.each([
  ['Node.js', `Error: ${denied}`],
  ['Node.js', `[Error: ${denied}] {`],
  ['Node.js', `{"level":50,"err":{"message":"${denied}"}}`],
  ['Node.js', "ENOENT: no such file or directory, mkdir 'uploads/2027/01'"],
  ['Python', "OSError: [Errno 30] Read-only file system: 'uploads/a.png'"],
  [
    'PHP',
    'PHP Warning:  file_put_contents(uploads/a.png): Failed to open stream: Read-only file system in Command line code on line 1',
  ],
  ['PHP', 'PHP Warning:  rename(index.html,uploads/a.png): Read-only file system in Command line code on line 1'],
  ['Ruby', "-e:1:in 'IO.write': Read-only file system @ rb_sysopen - uploads/a.png (Errno::EROFS)"],
  [
    'Ruby',
    'E, [2027-01-04T15:48:47.977738 #9270] ERROR -- : Errno::EROFS (Read-only file system @ dir_s_mkdir - uploads/2027):',
  ],
  ['Go', '2027/01/04 15:48:48 open uploads/a.png: read-only file system'],
  ['Go', '2027/01/04 15:48:48 upload failed: open uploads/a.png: read-only file system'],
  ['Go', '2027/01/04 15:48:48 saving the avatar: open uploads/a.png: read-only file system'],
  ['Go', '2027/01/04 15:48:48 ERROR upload err="open uploads/a.png: read-only file system"'],
  [
    'Go',
    '{"time":"2027-01-04T15:48:48.001066207Z","level":"ERROR","msg":"upload","err":"open uploads/a.png: read-only file system"}',
  ],
  ['Go', '2027/01/04 15:48:48 rename index.html uploads/a.png: read-only file system'],
  ['dash', 'sh: 1: cannot create uploads/a.png: Read-only file system'],
  ['cp', "cp: cannot create regular file 'uploads/a.png': Read-only file system"],
])('a denied write of %s is an error with its path, in a directory: %s', (_, text) => {
  const write = parseLoggedWrite(text, hash, directory);
  expect(write?.form).toBe('error');
  expect(parseDeniedWrite(write?.message ?? '')?.path).toMatch(/^uploads\/(a\.png|2027|2027\/01)$/);
});

it.each([`Error: ${denied}`, 'open /srv/a: read-only file system'])('so is one to a read-only image: %s', (text) => {
  expect(parseLoggedWrite(text, hash, image)?.form).toBe('error');
});

it.each([
  'PHP Warning:  mkdir(): Read-only file system in Command line code on line 1',
  'sqlite3.OperationalError: attempt to write a readonly database',
  `\u001b[31m[2027-01-04 15:48:48.001] error: ${denied}\u001b[39m`,
])('so is a message without a path, or with colours: %s', (text) => {
  expect(parseLoggedWrite(text, hash, directory)?.form).toBe('error');
});

it.each([
  ['request', `203.0.113.9 - - [04/Jan/2027:15:48:48 +0000] "GET / HTTP/1.1" 200 5 "-" "Error: ${denied}"`],
  ['request', `GET /search?q=Error: ${denied} 200`],
  ['request', `user-agent: Error: ${denied}`],
  ['request', `  Parameters: {"q"=>"Error: ${denied}"}`],
  ['other', `search Error: ${denied}`],
  ['other', `comment: upload failed: Error: ${denied}`],
  [undefined, `error: invalid body: Error: ${denied}`],
  [undefined, `{"level":50,"msg":"failed","req":{"headers":{"error":"Error: ${denied}"}}}`],
  [undefined, `Error: ENOENT: no such file or directory, stat '${release}/public/a: Read-only file system'`],
])("a line with a visitor's text has the form %s: %s", (form, text) => {
  expect(parseLoggedWrite(text, hash, directory)?.form).toBe(form);
});

it.each([
  [directory, "Error: EACCES: permission denied, open 'storage/a'"],
  [directory, 'open /var/log/a: read-only file system'],
  [directory, 'ERROR:  permission denied for table users'],
  [directory, 'the upstream server has a read-only file system'],
  [image, "Error: EACCES: permission denied, open 'uploads/a'"],
  [image, "ENOENT: no such file or directory, mkdir 'uploads/a'"],
  [image, 'sqlite3.OperationalError: attempt to write a readonly database'],
  [image, 'open /sys/fs/cgroup/a: read-only file system'],
])('an error that is about no path of the release is none: %j %s', (paths, text) => {
  expect(parseLoggedWrite(text, hash, paths)).toBeNull();
});

it.each([
  [true, `open ${release}/uploads/a: read-only file system`],
  [true, `PHP Warning:  fopen(uploads/a): Failed to open stream: Read-only file system in ${release}/a.php on line 1`],
  [false, `open ${release.replaceAll('aa', 'bb')}/uploads/a: read-only file system`],
  [false, `${release}/server.js: open uploads/a: read-only file system`],
])('only the hash of the running release in the path is evidence (%s): %s', (wanted, text) => {
  expect(parseLoggedWrite(text, hash, directory)?.namesRelease).toBe(wanted);
});

it("the package's unit follows the journal for the same words", () => {
  const unit = readFileSync(join(repoRoot, 'packaging/files/systemd/claudecluster-log-signs@.service'), 'utf8');
  expect(unit).toContain(`"--grep=${writeSigns}"`);
});
