/**
 * Finds out whether the hosts reach each other, with real connections to the cluster's ports. A short-lived listener
 * takes each free port and answers with a word of its own, because a private address may also belong to a stranger.
 * Both programs need only perl-base.
 */
import { isIP } from 'node:net';
import pMap from 'p-map';
import type { Clock } from '../../ports/clock.ts';
import type { Probe, Reached } from './addresses.ts';
import { outputOf, type RootShell } from './root-shell.ts';

/** Hosts that setup works on at once. sshd, as on a jump host, drops logins beyond ten. */
export const concurrency = 8;

const prelude = `use Socket qw(:DEFAULT :addrinfo); use IO::Select; use IO::Handle; $| = 1; $SIG{PIPE} = 'IGNORE';
sub place { (getaddrinfo($_[0], $_[1], { socktype => SOCK_STREAM }))[1] }
sub numeric { (getnameinfo($_[0], NI_NUMERICHOST))[1] }`;

/** Arguments: WORD, then ADDRESS PORT pairs, with * for all. Prints the pairs that it serves. Ends with its standard input. */
const listenProgram = `${prelude}
alarm 180; my $word = shift; my $all = IO::Select->new(\\*STDIN); my @served;
while (my ($address, $port) = splice @ARGV, 0, 2) {
  my $at = place($address ne '*' ? $address : -e '/proc/net/if_inet6' ? '::' : '0.0.0.0', $port) or next;
  socket(my $server, $at->{family}, SOCK_STREAM, 0) or next;
  setsockopt($server, SOL_SOCKET, SO_REUSEADDR, 1); bind($server, $at->{addr}) && listen($server, 128) or next;
  $server->blocking(0); $all->add($server); push @served, "$address/$port";
}
print "listening @served\\n";
while (1) { for my $server ($all->can_read) {
  exit if fileno($server) == 0;
  my $from = accept(my $client, $server) or next; syswrite $client, "$word " . numeric($from) . "\\n";
} }`;

/**
 * Reads lines "ADDRESS PORT WORD". Prints "LINE SOURCE" for each success. With the word "-", connecting is enough, even
 * if a reset follows: a running proxy rejects hosts that are not its peers yet.
 */
const connectProgram = `${prelude}
alarm 150; my @targets; push @targets, [$. - 1, split] while <STDIN>;
while (my @batch = splice @targets, 0, 500) {
  my ($connecting, $reading, %of) = (IO::Select->new, IO::Select->new);
  for my $target (@batch) {
    my $at = place(@$target[1, 2]) or next; socket(my $socket, $at->{family}, SOCK_STREAM, 0) or next;
    $socket->blocking(0); connect($socket, $at->{addr}) or $!{EINPROGRESS} or next;
    $connecting->add($socket); $of{$socket} = [@$target, numeric(getsockname $socket)];
  }
  my $end = time + 4;
  while ($connecting->count + $reading->count and time < $end) {
    my ($readable, $writable) = IO::Select->select($reading, $connecting, undef, 0.2);
    for my $socket (@{$writable || []}) {
      $connecting->remove($socket); $! = unpack 'i', getsockopt $socket, SOL_SOCKET, SO_ERROR;
      next if $! and not $!{ECONNRESET} and not $!{EPIPE};
      if ($of{$socket}[3] ne '-') { $reading->add($socket) } else { print "@{$of{$socket}}[0, 4]\\n" }
    }
    for my $socket (@{$readable || []}) {
      $reading->remove($socket); sysread $socket, my $answer, 200;
      print "$of{$socket}[0] $1\\n" if $answer =~ /^\\Q$of{$socket}[3]\\E (\\S+)/;
    }
  }
}`;

/** On its own host, a name may mean 127.0.1.1 or the address of a NAT. The node too listens on all addresses then. */
const placeOf = ({ address, port }: Probe): string => `${isIP(address) === 0 ? '*' : address}/${port}`;

/** Returns the probes that succeeded. Throws ClusterError if a host cannot run the programs. */
export async function runProbes(
  probes: Probe[],
  shellOf: (nodeId: string) => RootShell,
  clock: Pick<Clock, 'randomId'>,
): Promise<Reached[]> {
  const unique = (list: string[]): string[] => [...new Set(list)];
  const words = new Map<string, string>();
  const listeners: Promise<unknown>[] = [];
  let stop = (): void => undefined;
  const stopped = new Promise<void>((resolve) => {
    stop = resolve;
  });
  async function* untilStopped(): AsyncIterable<Uint8Array> {
    await stopped;
    yield Buffer.from('\n');
  }

  const listen = (nodeId: string): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const word = clock.randomId(8);
      const places = unique(probes.flatMap((one) => (one.to === nodeId ? placeOf(one) : [])));
      const onLine = (text: string): void => {
        const [first, ...served] = text.trim().split(' ');
        if (first !== 'listening') return;
        for (const place of served) words.set(`${nodeId} ${place}`, word);
        resolve(undefined);
      };
      const argv = ['perl', '-e', listenProgram, word, ...places.flatMap((place) => place.split('/'))];
      const running = shellOf(nodeId)(argv, { input: untilStopped(), onLine });
      listeners.push(running.then((result) => resolve(outputOf(result, `the listener on ${nodeId}`))).catch(reject));
    });

  async function connect(nodeId: string): Promise<Reached[]> {
    const own = probes.filter(({ from }) => from === nodeId);
    const lines = own.map((one) => `${one.address} ${one.port} ${words.get(`${one.to} ${placeOf(one)}`) ?? '-'}\n`);
    const result = await shellOf(nodeId)(['perl', '-e', connectProgram], { input: lines.join('') });
    return [...outputOf(result, `the probe from ${nodeId}`).matchAll(/^(\d+) (?:::ffff:)?(\S+)$/gm)].flatMap(
      ([, at, source = '']) => {
        const probe = own[Number(at)];
        return probe === undefined ? [] : { ...probe, source };
      },
    );
  }

  try {
    await pMap(unique(probes.map(({ to }) => to)), listen, { concurrency });
    return (await pMap(unique(probes.map(({ from }) => from)), connect, { concurrency: 4 * concurrency })).flat();
  } finally {
    stop();
    await Promise.all(listeners);
  }
}
