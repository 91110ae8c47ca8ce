/**
 * Isolates a rehearsal, or the command of `run --at`, without systemd. It gets its own network and processes, sees the machine read-only, and finds the
 * copy in the place of the live data.
 */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, realpathSync } from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';
import { promisify } from 'node:util';
import { readOrEmpty } from '../../base/files.ts';
import { notIsolated, type StepInput, writableMounts } from '../../services/snapshots/steps.ts';

/**
 * Takes triples of mode, source and target, then `--` and a command. It opens all sources first, because targets hide
 * them. Node.js lacks these calls, and `mount` cannot make a tree read-only before util-linux 2.39.
 */
const mountScript = `
my ($open_tree, $move_mount, $mount_setattr, $cwd, $recursive) = (428, 429, 442, -100, 0x8000);
sub call { my ($number, @args) = @_; my $result = syscall($number, @args); $result >= 0 or die "mount: $!\\n"; $result }
sub read_only { call($mount_setattr, $_[0], $_[1], 0x1000 | $_[2], pack('Q4', $_[3], 1 - $_[3], 0, 0), 32) }
while ((my $mode = shift) ne '--') {
  my $tree = call($open_tree, $cwd, shift, 0x80001 | $recursive);
  read_only($tree, '', $recursive, 1) if $mode eq 'ro';
  push @mounts, [$tree, shift];
}
read_only($cwd, '/', $recursive, 1);
read_only($cwd, '/proc', 0, 0);
for (@mounts) {
  my ($tree, $target) = @$_;
  mkdir substr($target, 0, pos $target) while $target =~ m{[^/]+}g;
  call($move_mount, $tree, '', $cwd, $target, 0x14);
}
socket(my $socket, 2, 2, 0);
ioctl($socket, 0x8914, my $up = pack('a16 s x22', 'lo', 1)) or die "loopback: $!\\n";
exec @ARGV;
`;

const namespaces = ['--map-root-user', '--net', '--ipc', '--mount', '--pid', '--kill-child', '--mount-proc'];

/** A read-only mount does not keep a program from connecting to them. */
const listeningSockets = (): string[] =>
  [...(readOrEmpty('/proc/net/unix') ?? '').matchAll(/ 00010000 \w+ \w+ +\d+ (\/.*)/g)].map(([, path = '']) => path);

type IsolatedInput = StepInput<'rehearse'> | StepInput<'command'>;

export const needsIsolation = (input: Pick<StepInput, 'step'>): input is IsolatedInput =>
  input.step === 'rehearse' || input.step === 'command';

/**
 * Returns the command that runs `argv` in isolation. Throws ClusterError if the machine forbids that.
 * @param env has PATH, and an empty TMPDIR
 */
export async function isolate(
  argv: string[],
  input: IsolatedInput,
  { nodeBase, base, env }: { nodeBase: string; base: string; env: Record<string, string> },
): Promise<string[]> {
  const { copy } = input.dirs;
  const writable = input.step === 'rehearse' ? writableMounts(copy, input.order) : [];
  const { TMPDIR: temporary = '', PATH: path = '' } = env;
  const hidden = ['/run', '/tmp', '/var/tmp', '/dev/shm', nodeBase].filter(existsSync);
  const isHidden = (file: string): boolean =>
    hidden.some((dir) => [file, realpathSync(file)].some((one) => one.startsWith(`${dir}/`)));
  const programs = [...argv.filter((one) => one !== nodeBase).map(dirname), ...path.split(':')].filter(
    (dir) => isAbsolute(dir) && existsSync(dir) && isHidden(dir) && !`${nodeBase}/`.startsWith(`${dir}/`),
  );
  const mounts = [
    ...listeningSockets().flatMap((file) => (existsSync(file) && !isHidden(file) ? ['ro', '/dev/null', file] : [])),
    ...hidden.flatMap((dir) => ['rw', mkdtempSync(`${temporary}/`), dir]),
    ...[...new Set(programs), base].flatMap((dir) => ['ro', dir, dir]),
    ...[temporary, copy].flatMap((dir) => ['rw', dir, dir]),
    ...['rw', join(copy, 'state'), input.order.liveState],
    ...writable.flatMap(({ from, to }) => ['rw', from, to]),
  ];
  // In a second user namespace, the application has its usual id and cannot undo the mounts.
  const asUser = ['unshare', `--map-user=${process.getuid?.()}`, `--map-group=${process.getgid?.()}`, '--'];
  const args = [...namespaces, '--', 'perl', '-e', mountScript, ...mounts, '--', ...asUser];
  await promisify(execFile)('unshare', [...args, 'true'], { env }).catch(({ stderr, code }) => {
    throw notIsolated(String(stderr || `unshare failed with ${code}`).split('\n')[0] ?? '');
  });
  return ['unshare', ...args, ...argv];
}
