/**
 * The program that enters an image and becomes its command (design/images.md). Node.js has threads, so it cannot create
 * a user namespace. Perl makes the system calls itself and loads no module, so the first code of the image runs after
 * `exec`, which drops the capabilities.
 *
 * Its arguments are steps, each a name with its values. The last one, `run`, takes the rest.
 */

/** The numbers of the system calls. Those that Linux has added since 5.1 are the same everywhere. */
const systemCalls: Partial<Record<string, string>> = {
  x64: 'unshare => 272, mount => 165, umount2 => 166, pivot_root => 155, prctl => 157',
  arm64: 'unshare => 97, mount => 40, umount2 => 39, pivot_root => 41, prctl => 167',
};

/** Begins the line of a host that cannot run images. */
export const cannotEnter = 'cannot enter the image';

const steps = String.raw`
my ($CLONE_NEWUSER, $CLONE_NEWNS, $MS_BIND, $MS_REC, $MNT_DETACH) = (0x10000000, 0x20000, 0x1000, 0x4000, 2);
my ($AT_FDCWD, $MOUNT_ATTR_RDONLY, $PR_CAPBSET_DROP, $PR_SET_NO_NEW_PRIVS, $ENOENT) = (-100, 1, 24, 38, 2);

sub quit { print STDERR "claudecluster: $_[1]\n"; exit $_[0] }
sub fail { quit(126, "${cannotEnter}: $_[0]: $!") }
sub call { my ($name, @values) = @_; syscall($number{$name}, @values) == 0 }
sub take { splice(@ARGV, 0, $_[0]) }
sub set {
  my $file;
  open($file, '>', "/proc/self/$_[0]") and syswrite($file, $_[1]) and close($file) or fail("writing $_[0]");
}

sub find_program {
  my ($name) = @_;
  my @files = grep { -f } $name =~ m{/} ? $name : map { ($_ || '.') . "/$name" } split(/:/, $ENV{PATH});
  my ($found) = grep { (stat)[2] & 0111 } @files;
  return $found if defined $found;
  quit(126, "cannot run $name: it is not executable. Run chmod +x on it in the Dockerfile") if @files;
  my $next = 'Add it to the image. For a program of the host, use claudecluster run --outside';
  $next = 'Name a program of the image, without the syntax of a shell' if $name =~ m{(^|/)sh\z};
  $next = "Write ./$name for the file in WORKDIR" if -f $name;
  quit(127, "cannot run $name: not found in the image" . ($name =~ m{/} ? '' : "'s PATH") . ". $next");
}

sub explain_exec {
  return "$!" if $! != $ENOENT;
  my ($file, $head);
  open($file, '<', $_[0]) and read($file, $head, 4096);
  my ($needed) = $head =~ /\A\x7fELF/ ? $head =~ m{(/[\w/.-]*ld[\w.-]*\.so[\d.]*)\0} : $head =~ /\A#![ \t]*([^ \t\n]+)/;
  return 'it has Windows line endings. Save it with LF' if $needed =~ /\r\z/;
  return 'its interpreter ' . ($needed // '/bin/sh') . ' is not in the image. Add it, or use another base image';
}

my %steps = (
  user => sub {
    my ($uid, $gid, $host_uid, $host_gid) = (take(2), $> + 0, $) + 0);
    call('unshare', $CLONE_NEWUSER | $CLONE_NEWNS) or fail('creating a user namespace');
    set('setgroups', 'deny');
    set('uid_map', "$uid $host_uid 1");
    set('gid_map', "$gid $host_gid 1");
  },
  bind => sub {
    my ($from, $to) = take(2);
    call('mount', $from, $to, 0, $MS_BIND | $MS_REC, 0) or fail("mounting $to");
  },
  tmpfs => sub {
    my ($to) = take(1);
    call('mount', 'tmpfs', $to, 'tmpfs', 0, 0) or fail("mounting $to");
  },
  chdir => sub {
    my ($dir) = take(1);
    chdir($dir) or fail("changing to $dir");
  },
  mkdir => sub { mkdir(shift @ARGV) },
  protect => sub { call('mount_setattr', $AT_FDCWD, take(1), 0, pack('Q4', $MOUNT_ATTR_RDONLY), 32) },
  root => sub {
    call('pivot_root', '.', '.') and call('umount2', '.', $MNT_DETACH) or fail('unmounting the host');
    chroot(shift @ARGV) and chdir('/') or fail('changing the root');
  },
  run => sub {
    my $capability = 0;
    $capability += 1 while call('prctl', $PR_CAPBSET_DROP, $capability, 0, 0, 0);
    call('prctl', $PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or fail('dropping privileges');
    exit 0 unless @ARGV;
    my @own = map { /\ACLAUDECLUSTER_NAME_(\d+)\z/ ? ($ENV{$_}, $ENV{"CLAUDECLUSTER_VALUE_$1"}) : () } keys %ENV;
    my @added = map { ($_, $ENV{$_}) } grep { /\A(TERM|LISTEN_FDS|CLAUDECLUSTER_INSTANCE)\z/ } keys %ENV;
    %ENV = (@own, @added);
    $ENV{LISTEN_PID} = $$ if $ENV{LISTEN_FDS};
    my $program = find_program($ARGV[0]);
    exec { $program } @ARGV or quit(126, "cannot run $ARGV[0]: " . explain_exec($program));
  },
);
$steps{shift @ARGV}->() while @ARGV;
`;

/** The words before the steps. Throws an Error on another architecture than those of the package. */
export function enteringProgram(): string[] {
  const numbers = systemCalls[process.arch];
  if (numbers === undefined) throw new Error(`${cannotEnter}: images run only on x64 and arm64`);
  return ['/usr/bin/perl', '-e', `my %number = (${numbers}, mount_setattr => 442);${steps}`, '--'];
}
