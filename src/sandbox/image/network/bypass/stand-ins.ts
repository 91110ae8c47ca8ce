/**
 * A stand-in is a connection of the keeper, inside the image's network, that the image takes for another machine's. It
 * goes to a port of the gateway, and the packet switch exchanges the addresses. Linux is the TCP of both ends.
 */
import { isIPv6 } from 'node:net';
import { gateways } from '../addresses.ts';
import type { InnerSockets } from '../inner-sockets.ts';
import type { End, Streams } from '../streams.ts';
import type { PacketSwitch } from './packet-switch.ts';
import { type Flow, keyOf, reversed, type Segment } from './packets.ts';

interface StandIn {
  /** From the image to the other machine. */
  ofImage: Flow;
  gatewayPort: number;
  /** From the keeper to the gateway. Its first packet tells it. */
  own?: Flow;
}

const portsMax = 65_535;
/** Linux still delivers what a closed socket has sent, so the switch keeps the flows of this many. */
const closedMax = 4_096;

export class StandIns {
  private readonly sockets: InnerSockets;
  private readonly streams: Streams;
  private readonly packets: PacketSwitch;
  private readonly byFlow = new Map<string, StandIn>();
  private readonly byPort = new Map<number, StandIn>();
  /** The oldest is first. */
  private readonly closed = new Set<StandIn>();
  private lastPort = 0;

  constructor(sockets: InnerSockets, streams: Streams, packets: PacketSwitch) {
    this.sockets = sockets;
    this.streams = streams;
    this.packets = packets;
  }

  /**
   * Connects to `ofImage.from` in the name of `ofImage.to`. A socket that listens there accepts it. So does one that is
   * connecting to that machine, by TCP's simultaneous open. Rejects with the system's reason.
   */
  async connect(ofImage: Flow): Promise<End> {
    const earlier = this.byFlow.get(keyOf(ofImage));
    if (earlier) this.forget(earlier);
    const standIn = { ofImage, gatewayPort: this.nextPort() };
    this.byFlow.set(keyOf(ofImage), standIn);
    this.byPort.set(standIn.gatewayPort, standIn);
    const gateway = gateways[isIPv6(ofImage.from.address) ? 'IPv6' : 'IPv4'];
    try {
      const end = await this.streams.connect(gateway, standIn.gatewayPort, await this.sockets.create(gateway));
      end.socket.once('close', () => this.retire(standIn));
      return end;
    } catch (error) {
      this.forget(standIn);
      throw error;
    }
  }

  /** Takes the first packet of a connection to the gateway. Returns false unless it is that of a stand-in. */
  admit({ from, to }: Segment, packet: Buffer): boolean {
    const standIn = this.byPort.get(to.port);
    if (standIn === undefined || isIPv6(from.address) !== isIPv6(standIn.ofImage.from.address)) return false;
    standIn.own ??= { from, to };
    if (standIn.own.from.port !== from.port) return false;
    this.packets.rewrite(standIn.own, reversed(standIn.ofImage));
    this.packets.rewrite(standIn.ofImage, reversed(standIn.own));
    this.packets.send(packet);
    return true;
  }

  private nextPort(): number {
    if (this.byPort.size === portsMax) throw new Error('too many connections');
    do this.lastPort = (this.lastPort % portsMax) + 1;
    while (this.byPort.has(this.lastPort));
    return this.lastPort;
  }

  private retire(standIn: StandIn): void {
    if (this.byPort.get(standIn.gatewayPort) === standIn) this.closed.add(standIn);
    const [oldest] = this.closed;
    if (oldest && this.closed.size > closedMax) this.forget(oldest);
  }

  private forget(standIn: StandIn): void {
    if (this.byPort.get(standIn.gatewayPort) !== standIn) return;
    this.byPort.delete(standIn.gatewayPort);
    this.byFlow.delete(keyOf(standIn.ofImage));
    this.closed.delete(standIn);
    this.packets.forget(standIn.ofImage);
    if (standIn.own) this.packets.forget(standIn.own);
  }
}
