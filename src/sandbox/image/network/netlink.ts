/** Changes routes and addresses in the image's network. A host need not have `ip`. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { programLimitMs } from '../../../base/program-limit.ts';
import { enteringProgram } from '../program.ts';
import { addressBytes, familyNumberOf } from './addresses.ts';

/** The numbers of linux/rtnetlink.h and its neighbours. */
const messages = { setLink: 19, newAddress: 20, newRoute: 24, newRule: 32 };
const requestAckReplaceCreate = 0x1 | 0x4 | 0x100 | 0x400;
const ofRoute = { device: 4, gateway: 5, metrics: 8 };
const metrics = { lock: 1, rtoMin: 13, congestionControl: 16 };
const ofAddress = { local: 2 };
const ofLink = { mtu: 4, queueLength: 13 };
const ofRule = { protocol: 22 };
const [isUp, withoutDuplicateCheck, toTable, tcp] = [1, 2, 1, 6];
const [mainTable, bootProtocol, unicast, hostScope, loopbackIndex] = [254, 3, 1, 254, 1];

const rtoMinMs = 10;
const bypassTable = 100;
/** Large packets cost the packet switch less. The queue has room for a packet of each of many connections. */
const bypassDevice = { mtu: 65_520, queueLength: 4_096 };

function word(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(value);
  return bytes;
}

function attribute(type: number, ...values: Buffer[]): Buffer {
  const value = Buffer.concat(values);
  const padding = Buffer.alloc(-value.length & 3);
  return Buffer.concat([word((type << 16) | (4 + value.length)), value, padding]);
}

function message(type: number, ...parts: Buffer[]): Buffer {
  const body = Buffer.concat(parts);
  return Buffer.concat([word(16 + body.length), word((requestAckReplaceCreate << 16) | type), word(1), word(0), body]);
}

/**
 * pasta drops what its own socket cannot take yet. With Linux's pause of 200 ms after a loss, and more so with BBR, an
 * upload would get a tenth of the line's speed. The host's own congestion control still applies beyond pasta.
 */
export function routeThroughPasta(gateway: string): Buffer {
  return message(
    messages.newRoute,
    Buffer.from([familyNumberOf(gateway), 0, 0, 0, mainTable, bootProtocol, 0, unicast, 0, 0, 0, 0]),
    attribute(ofRoute.gateway, addressBytes(gateway)),
    attribute(
      ofRoute.metrics,
      attribute(metrics.lock, word(1 << metrics.rtoMin)),
      attribute(metrics.rtoMin, word(rtoMinMs)),
      attribute(metrics.congestionControl, Buffer.from('reno\0')),
    ),
  );
}

export function raiseDevice(device: number): Buffer {
  const { mtu, queueLength } = bypassDevice;
  const header = [0, device, isUp, isUp].map(word);
  return message(
    messages.setLink,
    ...header,
    attribute(ofLink.mtu, word(mtu)),
    attribute(ofLink.queueLength, word(queueLength)),
  );
}

/**
 * Leads TCP of the address's family to the device, unless it stays in the network. The device gets the address too, so that
 * connections outlast pasta's.
 */
export function divertTcp(device: number, address: string): Buffer[] {
  const family = familyNumberOf(address);
  const bytes = addressBytes(address);
  const ofAlias = Buffer.from([family, 8 * bytes.length, withoutDuplicateCheck, 0]);
  const ofDefault = Buffer.from([family, 0, 0, 0, bypassTable, bootProtocol, 0, unicast, 0, 0, 0, 0]);
  const ofLookup = Buffer.from([family, 0, 0, 0, bypassTable, 0, 0, toTable, 0, 0, 0, 0]);
  return [
    message(messages.newAddress, ofAlias, word(device), attribute(ofAddress.local, bytes)),
    message(messages.newRoute, ofDefault, attribute(ofRoute.device, word(device))),
    message(messages.newRule, ofLookup, attribute(ofRule.protocol, Buffer.from([tcp]))),
  ];
}

/** `address` is IPv4. */
export function loopbackAlias(address: string): Buffer {
  const header = Buffer.from([familyNumberOf(address), 32, 0, hostScope]);
  return message(messages.newAddress, header, word(loopbackIndex), attribute(ofAddress.local, addressBytes(address)));
}

/** Sends them in the network of the process `pid`. Throws an Error with the kernel's reason. */
export async function applyInNetwork(pid: number, changes: Buffer[]): Promise<void> {
  const steps = changes.flatMap((change) => ['netlink', change.toString('hex')]);
  const [file = '', ...args] = [...enteringProgram(), 'shield', 'join', String(pid), ...steps];
  await promisify(execFile)(file, args, { env: {}, timeout: programLimitMs, killSignal: 'SIGKILL' }).catch(
    ({ stderr, code }: { stderr?: string; code?: unknown }) => {
      throw new Error(stderr?.trim().split(': ').slice(-2).join(': ') || `perl failed with ${code}`);
    },
  );
}
