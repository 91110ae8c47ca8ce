/** Reads and builds the few TCP packets that the keeper handles itself. Pure. */
import { addressBytes, addressText } from '../addresses.ts';

export interface Endpoint {
  address: string;
  port: number;
}

/** One direction of a connection. */
export interface Flow {
  from: Endpoint;
  to: Endpoint;
}

export interface Segment extends Flow {
  /** 'opening' is the first packet of a connection. */
  kind: 'opening' | 'reset' | 'other';
  sequence: number;
  acknowledged: number;
}

const flags = { syn: 2, rst: 4, ack: 16 };
const tcp = 6;
const [ipv4HeaderBytes, ipv6HeaderBytes, tcpHeaderBytes] = [20, 40, 20];
const hopLimit = 64;

export const reversed = ({ from, to }: Flow): Flow => ({ from: to, to: from });

function kindOf(bits: number): Segment['kind'] {
  if (bits & flags.rst) return 'reset';
  return (bits & (flags.syn | flags.ack)) === flags.syn ? 'opening' : 'other';
}

/** `packet` begins with an IP header that TCP follows. Returns null if it is too short. */
export function readSegment(packet: Buffer): Segment | null {
  const [first = 0] = packet;
  const isIpv4 = first >> 4 === 4;
  const header = packet.subarray(isIpv4 ? 4 * (first & 15) : ipv6HeaderBytes);
  if (header.length < tcpHeaderBytes) return null;
  const addresses = isIpv4 ? packet.subarray(12, 20) : packet.subarray(8, 40);
  const half = addresses.length / 2;
  return {
    from: { address: addressText(addresses.subarray(0, half)), port: header.readUInt16BE(0) },
    to: { address: addressText(addresses.subarray(half)), port: header.readUInt16BE(2) },
    kind: kindOf(header.readUInt8(13)),
    sequence: header.readUInt32BE(4),
    acknowledged: header.readUInt32BE(8),
  };
}

const short = (value: number): Buffer => Buffer.from([value >> 8, value & 255]);
const addressesOf = ({ from, to }: Flow): Buffer => Buffer.concat([from.address, to.address].map(addressBytes));
const portsOf = ({ from, to }: Flow): Buffer => Buffer.concat([from.port, to.port].map(short));

/** Its addresses and ports in the order of a packet, in hexadecimal. */
export const keyOf = (flow: Flow): string => Buffer.concat([addressesOf(flow), portsOf(flow)]).toString('hex');

/** The checksum of RFC 1071, of an even number of bytes. */
function checksum(...parts: Buffer[]): number {
  const bytes = Buffer.concat(parts);
  let sum = 0;
  for (let at = 0; at < bytes.length; at += 2) sum += bytes.readUInt16BE(at);
  return 0xffff - (sum % 0xffff || 0xffff);
}

function ipHeader(addresses: Buffer): Buffer {
  if (addresses.length > 8) return Buffer.from([0x60, 0, 0, 0, ...short(tcpHeaderBytes), tcp, hopLimit, ...addresses]);
  const length = short(ipv4HeaderBytes + tcpHeaderBytes);
  const header = Buffer.from([0x45, 0, ...length, 0, 0, 0, 0, hopLimit, tcp, 0, 0, ...addresses]);
  header.writeUInt16BE(checksum(header), 10);
  return header;
}

/** The reset with which a host answers a segment for a closed port. */
export function refusalOf(segment: Segment): Buffer {
  const flow = reversed(segment);
  const addresses = addressesOf(flow);
  const isOpening = segment.kind === 'opening';
  const header = Buffer.alloc(tcpHeaderBytes);
  header.set(portsOf(flow));
  if (isOpening) header.writeUInt32BE((segment.sequence + 1) >>> 0, 8);
  else header.writeUInt32BE(segment.acknowledged, 4);
  header.set([(tcpHeaderBytes / 4) << 4, isOpening ? flags.rst | flags.ack : flags.rst], 12);
  header.writeUInt16BE(checksum(addresses, short(tcp), short(tcpHeaderBytes), header), 16);
  return Buffer.concat([ipHeader(addresses), header]);
}
