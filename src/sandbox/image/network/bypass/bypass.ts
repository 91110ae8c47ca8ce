/**
 * Carries an image's TCP past an old pasta, which would damage it (design/images.md#the-bypass). The keeper joins a
 * connection of the host to one in the image's network.
 * - stand-ins.ts: the inner connections
 * - packet-switch.ts, packets.ts: their packets
 */
import { once } from 'node:events';
import { BlockList, createServer, isIPv6, type Socket } from 'node:net';
import type { PortPair } from '../../../../ports/services.ts';
import { gateways, innerAddresses } from '../addresses.ts';
import type { InnerSockets } from '../inner-sockets.ts';
import { applyInNetwork, divertTcp, raiseDevice } from '../netlink.ts';
import { type End, reset, type Streams } from '../streams.ts';
import type { Family } from '../uplink.ts';
import { type PacketSwitch, startPacketSwitch } from './packet-switch.ts';
import { type Flow, keyOf, readSegment, refusalOf, type Segment } from './packets.ts';
import { StandIns } from './stand-ins.ts';

/** After the image's FIN, only a probe tells whether it still waits for an answer. */
const keepaliveMs = 60_000;

/** These lead to the host's loopback. A socket that is bound to the device can send to them. */
const loopback = new BlockList();
loopback.addSubnet('0.0.0.0', 8);
loopback.addSubnet('127.0.0.0', 8);
loopback.addSubnet('::', 127, 'ipv6');
const isLoopback = (address: string): boolean => loopback.check(address, isIPv6(address) ? 'ipv6' : 'ipv4');

interface Connection {
  /** Of the image's first packet, which it repeats until it gets an answer. */
  sequence?: number;
  isJoined: boolean;
}

export class Bypass {
  readonly packets: PacketSwitch;
  private readonly sockets: InnerSockets;
  private readonly streams: Streams;
  private readonly standIns: StandIns;
  /** By the flow from the image to the other machine. */
  private readonly connections = new Map<string, Connection>();
  private readonly families = new Set<Family>();

  /** `pid` is a process in the image's network. Throws an Error with the system's reason. */
  static async open(pid: number, sockets: InnerSockets, streams: Streams, families: Family[]): Promise<Bypass> {
    const bypass = new Bypass(sockets, streams, await startPacketSwitch(pid));
    try {
      await bypass.carry(families);
    } catch (error) {
      bypass.packets.close();
      await bypass.packets.ended;
      throw error;
    }
    return bypass;
  }

  private constructor(sockets: InnerSockets, streams: Streams, packets: PacketSwitch) {
    this.sockets = sockets;
    this.streams = streams;
    this.packets = packets;
    this.standIns = new StandIns(sockets, streams, packets);
    packets.onPacket((packet) => this.answer(packet));
  }

  /** Also takes the connections of these families from now on. Throws an Error with the kernel's reason. */
  async carry(families: Family[]): Promise<void> {
    const { pid, device } = this.packets;
    const added = families.filter((family) => !this.families.has(family));
    if (added.length === 0) return;
    await applyInNetwork(pid, [raiseDevice(device), ...added.flatMap((one) => divertTcp(device, innerAddresses[one]))]);
    for (const family of added) this.families.add(family);
  }

  /** Listens on all addresses of the host. Throws an Error that names the port. */
  async publish({ host, image }: PortPair): Promise<void> {
    const server = createServer({ pauseOnConnect: true }, (accepted) => void this.admit(accepted, image));
    await once(server.listen({ port: host, backlog: 4096 }), 'listening').catch(({ code }: NodeJS.ErrnoException) => {
      throw new Error(`listening on port ${host} of the host: ${code}`);
    });
    // A lack of descriptors fails one connection.
    server.on('error', () => {});
  }

  private answer(packet: Buffer): void {
    const segment = readSegment(packet);
    if (segment === null || segment.kind === 'reset') return;
    if (segment.kind !== 'opening' || isLoopback(segment.to.address)) this.refuse(segment);
    else if (!Object.values(gateways).includes(segment.to.address)) void this.dial(segment);
    else if (!this.standIns.admit(segment, packet)) this.refuse(segment);
  }

  private refuse(segment: Segment): void {
    this.packets.send(refusalOf(segment));
  }

  /** The image's `connect` succeeds only when the host's has, so that it can try another address or wait for a server. */
  private async dial(segment: Segment): Promise<void> {
    const { from, to, sequence } = segment;
    const earlier = this.connections.get(keyOf(segment));
    // The image may use the port again while the host still delivers the end of the earlier connection.
    if (earlier && (!earlier.isJoined || earlier.sequence === sequence)) return;
    const connection = { sequence, isJoined: false };
    this.connections.set(keyOf(segment), connection);
    const outer = await this.streams.connect(to.address, to.port).catch(() => null);
    if (outer === null) this.connections.delete(keyOf(segment));
    if (outer === null || !(await this.join({ from, to }, connection, outer))) this.refuse(segment);
  }

  private async admit(accepted: Socket, port: number): Promise<void> {
    const { remoteAddress = '', remotePort = 0 } = accepted;
    const address = remoteAddress.replace(/^::ffff:(?=.*\.)|%.*/g, '');
    const client = this.streams.adopt(accepted);
    if (address === '') return reset(client);
    if (isLoopback(address)) return this.admitFromLoopback(client, port);
    const from = { address: innerAddresses[isIPv6(address) ? 'IPv6' : 'IPv4'], port };
    const flow = { from, to: { address, port: remotePort } };
    // A client may use one port for two addresses of the host, which the image could not tell apart.
    if (this.connections.has(keyOf(flow))) return reset(client);
    const connection = { isJoined: false };
    this.connections.set(keyOf(flow), connection);
    await this.join(flow, connection, client);
  }

  private async admitFromLoopback(client: End, port: number): Promise<void> {
    const dial = async (address: string) => this.streams.connect(address, port, await this.sockets.create(address));
    const inner = await dial('127.0.0.1')
      .catch(() => dial('::1'))
      .catch(() => null);
    if (inner === null) reset(client);
    else this.streams.join(client, inner);
  }

  /** Returns false, and resets `outer`, if the image does not take the connection. */
  private async join(flow: Flow, connection: Connection, outer: End): Promise<boolean> {
    const key = keyOf(flow);
    outer.socket.once('close', () => this.connections.get(key) === connection && this.connections.delete(key));
    const inner = await this.standIns.connect(flow).catch(() => null);
    if (inner === null) {
      reset(outer);
      return false;
    }
    connection.isJoined = true;
    inner.socket.once('end', () => inner.socket.setKeepAlive(true, keepaliveMs));
    this.streams.join(outer, inner);
    return true;
  }
}
