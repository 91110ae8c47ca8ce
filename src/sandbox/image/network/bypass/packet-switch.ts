/**
 * A child of the keeper that holds a tun device in the image's network. It gives the TCP packets of known flows other
 * addresses, and writes them back to the device. The keeper gets the headers of all others, and each first packet.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { enteringProgram } from '../../program.ts';
import { type Flow, keyOf } from './packets.ts';

export interface PacketSwitch {
  pid: number;
  /** The index of its device, which is down at first. */
  device: number;
  /** The listener gets up to 160 bytes of a packet, which is all of a SYN. */
  onPacket(listener: (packet: Buffer) => void): void;
  /** From now on, the packets of `flow` come back as those of `becomes`. Both have the same family. */
  rewrite(flow: Flow, becomes: Flow): void;
  forget(flow: Flow): void;
  /** Writes a packet to the device, rewritten if its flow is known. */
  send(packet: Buffer): void;
  /** The end of this process has the same effect. */
  close(): void;
  /** Says how it ended. */
  ended: Promise<string>;
}

/** A step of the entering program, because only that process has the right to create the device. */
const step = String.raw`
  switch => sub {
    my ($TUNSETIFF, $IFF_TUN_NO_PI, $SIOCGIFINDEX, $O_RDWR_NONBLOCK, $TCP) = (0x400454ca, 0x1001, 0x8933, 0x802, 6);
    my ($request, $orders, $watched, $device, $socket, $packet, %flows) = (pack('a16 s x22', 'tcp0', $IFF_TUN_NO_PI), '', '');
    sysopen($device, '/dev/net/tun', $O_RDWR_NONBLOCK) and ioctl($device, $TUNSETIFF, $request)
      and socket($socket, 2, 2, 0) and ioctl($socket, $SIOCGIFINDEX, $request) or fail('creating a tun device');
    $0 = 'claudecluster-packets';
    syswrite(STDOUT, unpack('x16 i', $request) . "\n");

    # Returns where the addresses begin, their size, and where TCP begins. Returns nothing for another protocol.
    my $layout = sub {
      my $first = vec($packet, 0, 8);
      my ($protocol, @places) = $first >> 4 == 4 ? (9, 12, 8, 4 * ($first & 15)) : (6, 8, 32, 40);
      vec($packet, $protocol, 8) == $TCP ? @places : ();
    };
    my $correct = sub {
      my ($at, $old, $new) = @_;
      vec($packet, $at / 2, 16) = (vec($packet, $at / 2, 16) + unpack('%32n*', $old) - unpack('%32n*', $new)) % 0xffff;
    };
    my $rewrite = sub {
      my ($at, $size, $tcp) = @_;
      my $old = substr($packet, $at, $size) . substr($packet, $tcp, 4);
      my $new = $flows{$old} // return 0;
      substr($packet, $at, $size, substr($new, 0, $size));
      substr($packet, $tcp, 4, substr($new, $size));
      $correct->($tcp + 16, $old, $new);
      $correct->(10, substr($old, 0, 8), substr($new, 0, 8)) if $size == 8;
      1;
    };
    my %verbs = (
      rewrite => sub { $flows{$_[0]} = $_[1] },
      forget => sub { delete $flows{$_[0]} },
      send => sub { $packet = $_[0]; $rewrite->($layout->()); syswrite($device, $packet) },
    );

    vec($watched, $_, 1) = 1 for 0, fileno $device;
    while (select(my $ready = $watched, undef, undef, undef)) {
      if (vec($ready, 0, 1)) {
        sysread(STDIN, $orders, 65536, length $orders) or exit;
        while ($orders =~ s/\A(.*)\n//) {
          my ($verb, @values) = split(/ /, $1);
          $verbs{$verb}->(map { pack('H*', $_) } @values);
        }
      }
      for (1 .. 64) {
        sysread($device, $packet, 65536) or last;
        my @places = $layout->() or next;
        my $is_opening = (vec($packet, $places[2] + 13, 8) & 0x12) == 2;
        if (!$is_opening and $rewrite->(@places)) { syswrite($device, $packet) }
        else { syswrite(STDOUT, unpack('H320', $packet) . "\n") }
      }
    }
  },
`;

/** `pid` is a process in the image's network. Throws an Error with the system's reason. */
export async function startPacketSwitch(pid: number): Promise<PacketSwitch> {
  const [file = '', ...args] = [...enteringProgram(step), 'shield', 'join', String(pid), 'switch'];
  const child = spawn(file, args, { env: {} });
  child.stdin.on('error', () => {});
  let output = '';
  child.stderr.on('data', (chunk: Buffer) => (output = `${output}${chunk}`.slice(-250)));
  const ended = once(child, 'close').then(
    ([code, signal]) => output.trim().split(': ').slice(-2).join(': ') || `ended with ${signal ?? `exit code ${code}`}`,
    (error: Error) => error.message,
  );
  const lines = createInterface({ input: child.stdout });
  const first = await Promise.race([once(lines, 'line'), ended]);
  if (typeof first === 'string') throw new Error(first);
  const order = (...words: string[]): void => void child.stdin.write(`${words.join(' ')}\n`);
  return {
    pid: child.pid ?? 0,
    device: Number(first[0]),
    onPacket: (listener) => void lines.on('line', (line) => listener(Buffer.from(line, 'hex'))),
    rewrite: (flow, becomes) => order('rewrite', keyOf(flow), keyOf(becomes)),
    forget: (flow) => order('forget', keyOf(flow)),
    send: (packet) => order('send', packet.toString('hex')),
    close: () => void child.stdin.end(),
    ended,
  };
}
