/**
 * The program that enters an image and becomes its command (design/images.md). Node.js has threads, so it cannot create
 * a user namespace. Perl makes the system calls itself and loads no module, so the first code of the image runs after
 * `exec`, which drops the capabilities. For uid 0, it does so only after the step `ordinary_root`.
 *
 * Its arguments are steps, each a name with its values. The last one, `run` or `exec`, takes the rest. The keeper of an
 * image's network (network/keeper.ts) uses the same program for the system calls that Node.js lacks.
 */
import { followEveryMs, followerName } from './resolver-files.ts';

/** The numbers of the system calls. Those that Linux has added since 5.1 are the same everywhere. */
const systemCalls: Partial<Record<string, string>> = {
  x64: `unshare => 272, mount => 165, umount2 => 166, pivot_root => 155, prctl => 157,
    setns => 308, capset => 126, close => 3, sendmsg => 46, rt_sigprocmask => 14`,
  arm64: `unshare => 97, mount => 40, umount2 => 39, pivot_root => 41, prctl => 167,
    setns => 268, capset => 91, close => 57, sendmsg => 211, rt_sigprocmask => 135`,
};

/** Begins the line of a host that cannot run images. */
export const cannotEnter = 'cannot enter the image';
/** As `ps` shows the process of the step `watch_restarts`. */
export const watcherName = 'claudecluster-restarts';
/** Begins the line of a command that the step `watch_restarts` has ended. */
const keepsRestarting = 'the entrypoint keeps starting itself';
const restartAdvice =
  'because a change of user has no effect. Name the user that it changes to under `image`, or any ordinary one: `user: 1000`';

const steps = String.raw`
my ($CLONE_NEWUSER, $CLONE_NEWNS, $MS_BIND, $MS_REC, $MNT_DETACH) = (0x10000000, 0x20000, 0x1000, 0x4000, 2);
my ($AT_FDCWD, $MOUNT_ATTR_RDONLY, $PR_CAPBSET_DROP, $PR_SET_NO_NEW_PRIVS, $ENOENT) = (-100, 1, 24, 38, 2);
my ($CLONE_NEWNET, $SIOCSIFFLAGS, $F_SETFD, $F_SETFL, $F_SETOWN, $F_SETSIG) = (0x40000000, 0x8914, 2, 4, 8, 10);
my ($O_ASYNC, $SIGKILL, $PR_SET_SECCOMP, $PR_CAP_AMBIENT, $CAP_NET_BIND_SERVICE) = (0x2000, 9, 22, 47, 10);
my ($CLONE_NEWCGROUP, $PR_SET_SECUREBITS, $NOROOT_AND_LOCKED) = (0x2000000, 28, 3);
my $keeper;

sub quit { print STDERR "claudecluster: $_[1]\n"; exit $_[0] }
sub fail { quit(126, "${cannotEnter}: $_[0]: $!") }
sub call { my ($name, @values) = @_; syscall($number{$name}, @values) == 0 }
sub take { splice(@ARGV, 0, $_[0]) }
sub set {
  my $file;
  open($file, '>', "/proc/self/$_[0]") and syswrite($file, $_[1]) and close($file) or fail("writing $_[0]");
}

sub own_variables { map { /\ACLAUDECLUSTER_NAME_(\d+)\z/ ? ($ENV{$_}, $ENV{"CLAUDECLUSTER_VALUE_$1"}) : () } keys %ENV }
sub no_new_privileges { call('prctl', $PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or fail('dropping privileges') }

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

# The kernel kills the process when the other end of this pipe or socket closes.
sub tie_to {
  my ($pid, $end) = @_;
  fcntl($end, $F_SETFD, 0) and fcntl($end, $F_SETOWN, $pid + 0) and fcntl($end, $F_SETSIG, $SIGKILL)
    and fcntl($end, $F_SETFL, $O_ASYNC) or fail('tying a process to its keeper');
}

sub become_keeper {
  my ($main, $channel, @program) = @_;
  close $keeper;
  call('close', 3) if $ENV{LISTEN_FDS};
  sysread($channel, my $created, 1) or exit;
  pipe(my $one, my $other) and open(STDIN, '+<&', $channel) and open(STDOUT, '>', '/dev/null') or fail('starting its network');
  tie_to($main, $_) for $one, $other;
  setpgrp;
  %ENV = ();
  exec { $program[0] } @program, $main or fail('starting its network');
}

sub text_of { open(my $file, '<', $_[0]) or return; local $/; scalar <$file> }
sub read_of { text_of("/proc/$_[0]/$_[1]") // '' }

# Runs a function in a process that is no child of the application. It gets the pid of that one, and a pidfd for it.
sub accompany {
  my ($name, $work) = @_;
  my $main = $$ + 0;
  my $child = fork // return;
  return waitpid($child, 0) if $child;
  $0 = $name;
  my $ending = syscall($number{pidfd_open}, $main, 0);
  exit if $ending < 0 || (fork // 1);
  call('close', 3) if $ENV{LISTEN_FDS};
  close STDIN;
  close STDOUT;
  $work->($main, $ending);
  exit;
}

sub ends_within {
  my ($ending, $seconds) = @_;
  vec(my $watched = '', $ending, 1) = 1;
  select($watched, undef, undef, $seconds) > 0;
}

# Each exec gives the stack another address. A script that retries once a second stays below 25 of them in 20 seconds.
sub end_if_restarting {
  my ($main, $ending, %stacks) = @_;
  my $end = time + 20;
  while (time < $end and !ends_within($ending, 0.04)) {
    my $seen = $stacks{read_of($main, 'cmdline')} //= {};
    $seen->{(split(' ', read_of($main, 'stat') =~ s/.*\)//sr))[25]} = 1;
    next if keys %$seen < 25;
    print STDERR 'claudecluster: ${keepsRestarting}, ${restartAdvice}', "\n";
    kill($SIGKILL, $main);
    last;
  }
}

# Like followHost in resolver-files.ts, for an image without a keeper.
sub follow_host {
  my ($ending, $copies, $written) = @_;
  close STDERR;
  $SIG{$_} = 'IGNORE' for qw(HUP INT QUIT USR1 USR2);
  until (ends_within($ending, ${followEveryMs / 1000})) {
    for my $path (keys %$copies) {
      my ($text, $file) = text_of($path) // next;
      next if $text eq $written->{$path};
      open($file, '+<', $copies->{$path}) and syswrite($file, $text) == length $text and truncate($file, length $text)
        and $written->{$path} = $text;
    }
  }
}

# Node.js takes a descriptor that arrives with this message.
sub send_socket {
  my ($id, $socket) = @_;
  my $text = qq({"cmd":"NODE_HANDLE","type":"net.Native","msg":[$id]}\n);
  my ($vector, $rights) = (pack('P Q', $text, length $text), pack('Q i i i x4', 20, 1, 1, fileno $socket));
  syscall($number{sendmsg}, 3, pack('x16 P Q P Q x8', $vector, 1, $rights, length $rights), 0) > 0;
}

my %steps = (
  keeper => sub {
    my ($main, @program) = ($$ + 0, take(shift @ARGV));
    socketpair($keeper, my $channel, 1, 1, 0) or fail('starting its network');
    my $child = fork // fail('starting its network');
    return waitpid($child, 0) if $child;
    # The application must not find a child that it has not started.
    (fork // fail('starting its network')) ? exit : become_keeper($main, $channel, @program);
  },
  watch_restarts => sub { accompany('${watcherName}', \&end_if_restarting) },
  follow => sub {
    my %copies = take(shift @ARGV);
    my %written = map { ($_, scalar text_of($copies{$_})) } keys %copies;
    accompany('${followerName}', sub { follow_host($_[1], \%copies, \%written) });
  },
  network => sub {
    call('unshare', $CLONE_NEWNET) or fail('creating a network namespace');
    my ($socket, $up) = (undef, pack('a16 s x22', 'lo', 1));
    socket($socket, 2, 2, 0) and ioctl($socket, $SIOCSIFFLAGS, $up) or fail('starting its loopback interface');
    syswrite($keeper, 'c');
  },
  ready => sub {
    # The keeper has printed the reason of a failure.
    sysread($keeper, my $answer, 1);
    exit 126 unless $answer eq 'r';
    my ($header, $sets) = (pack('L i', 0x20080522, 0), pack('L6', 0x500, 0x500, 1 << $CAP_NET_BIND_SERVICE));
    call('capset', $header, $sets) and call('prctl', $PR_CAP_AMBIENT, 2, $CAP_NET_BIND_SERVICE, 0, 0) or fail('allowing low ports');
  },
  join => sub {
    my ($pid, $user, $net) = take(1);
    open($user, '<', "/proc/$pid/ns/user") and open($net, '<', "/proc/$pid/ns/net") or fail('finding its network');
    call('setns', fileno $user, $CLONE_NEWUSER) and call('setns', fileno $net, $CLONE_NEWNET) or fail('joining its network');
  },
  shield => sub {
    # HUP, INT, QUIT, USR1, USR2 and TERM.
    call('rt_sigprocmask', 0, pack('Q', 0x4a07), 0, 8) or fail('blocking signals');
  },
  netlink => sub {
    my ($socket, $answer);
    socket($socket, 16, 3, 0) and syswrite($socket, pack('H*', shift @ARGV)) and sysread($socket, $answer, 4096)
      or fail('configuring its network');
    $! = -unpack('x16 i', $answer);
    fail('configuring its network') if $! != 0;
  },
  seccomp => sub {
    my $filter = pack('H*', shift @ARGV);
    call('prctl', $PR_SET_SECCOMP, 2, pack('S x6 P', length($filter) / 8, $filter), 0, 0) or fail('installing a filter');
  },
  tie => sub { tie_to($$, \*STDIN) },
  sockets => sub {
    my ($main, $input, $watched) = (syscall($number{pidfd_open}, shift(@ARGV) + 0, 0), '', '');
    $main >= 0 and open(my $channel, '+<&=', 3) or fail('watching the process');
    vec($watched, $_, 1) = 1 for $main, 3;
    $0 = 'claudecluster-sockets';
    while (select(my $ready = $watched, undef, undef, undef)) {
      if (vec($ready, $main, 1)) {
        vec($watched, $main, 1) = 0;
        syswrite($channel, qq("ended"\n));
        next;
      }
      sysread($channel, $input, 65536, length $input) or exit;
      while ($input =~ s/(.*)\n//) {
        my ($id, $family, $type, $address, $socket) = $1 =~ /\[(\d+),(\d+),(\d+),"(\w*)"\]/ or next;
        socket($socket, $family, $type, 0) and (!$address or bind($socket, pack('H*', $address))) and send_socket($id, $socket)
          or syswrite($channel, qq([$id,"$!"]\n));
      }
    }
  },
  no_new_privileges => \&no_new_privileges,
  # A command of the host keeps the other variables.
  variables => sub {
    my @kept = map { ($_, $ENV{$_}) } grep { !/\ACLAUDECLUSTER_(NAME|VALUE)_\d+\z/ } keys %ENV;
    %ENV = (@kept, own_variables());
  },
  exec => sub { exec { $ARGV[0] } @ARGV or quit(127, "cannot run $ARGV[0]: $!") },
  user => sub {
    my ($uid, $gid, $host_uid, $host_gid) = (take(2), $> + 0, $) + 0);
    call('unshare', $CLONE_NEWUSER | $CLONE_NEWNS) or fail('creating a user namespace');
    set('setgroups', 'deny');
    set('uid_map', "$uid $host_uid 1");
    set('gid_map', "$gid $host_gid 1");
  },
  ordinary_root => sub { call('prctl', $PR_SET_SECUREBITS, $NOROOT_AND_LOCKED, 0, 0, 0) or fail('dropping the rights of root') },
  bind => sub {
    my ($from, $to) = take(2);
    call('mount', $from, $to, 0, $MS_BIND | $MS_REC, 0) or fail("mounting $to");
  },
  tmpfs => sub {
    my ($to) = take(1);
    call('mount', 'tmpfs', $to, 'tmpfs', 0, 0) or fail("mounting $to");
  },
  # Images log to /proc/1/fd/1. The next two steps may fail, because most images need neither.
  process_one => sub {
    my ($proc) = take(1);
    my $pid = readlink("$proc/self");
    $pid > 1 and call('mount', 'tmpfs', "$proc/1", 'tmpfs', 0, 'size=4k,nr_inodes=2') and symlink("../$pid/fd", "$proc/1/fd");
  },
  # Some programs read their limits at the top, and others below the path in /proc/self/cgroup. Both must agree.
  cgroup => sub {
    my ($top, $file) = take(1);
    -e "$top/cgroup.controllers" and open($file, '<', '/proc/self/cgroup') or return;
    my ($own) = map { m{\A0::(/.+)} } <$file>;
    $own and call('mount', "$top$own", $top, 0, $MS_BIND, 0) or return;
    call('unshare', $CLONE_NEWCGROUP) or call('umount2', $top, $MNT_DETACH);
  },
  say => sub { print STDERR 'claudecluster: ', take(1), "\n" },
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
    no_new_privileges();
    exit 0 unless @ARGV;
    my @own = own_variables();
    my @added = map { ($_, $ENV{$_}) } grep { /\A(TERM|LISTEN_FDS|CLAUDECLUSTER_INSTANCE)\z/ } keys %ENV;
    %ENV = (@own, @added);
    $ENV{LISTEN_PID} = $$ if $ENV{LISTEN_FDS};
    my $program = find_program($ARGV[0]);
    exec { $program } @ARGV or quit(126, "cannot run $ARGV[0]: " . explain_exec($program));
  },
);
`;

/**
 * The words before the steps. Throws an Error on another architecture than those of the package.
 * @param furtherSteps Perl's pairs of a name and its function, for steps that no command of an image needs
 */
export function enteringProgram(furtherSteps = ''): string[] {
  const numbers = systemCalls[process.arch];
  if (numbers === undefined) throw new Error(`${cannotEnter}: images run only on x64 and arm64`);
  const calls = `my %number = (${numbers}, mount_setattr => 442, pidfd_open => 434);`;
  const loop = `%steps = (%steps, ${furtherSteps}); $steps{shift @ARGV}->() while @ARGV;`;
  return ['/usr/bin/perl', '-e', calls + steps + loop, '--'];
}
