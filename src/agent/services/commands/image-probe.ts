/** Asks whether the host can run a service's image, keeps the answer, and finds the remedy. */

import { existsSync } from 'node:fs';
import { orElse, readOrEmpty } from '../../../base/files.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { HostFacts } from '../../../services/messages.ts';
import { pastaProgram } from '../../../services/network.ts';
import type { ImageSupport, ProbeResult, ServiceHost } from '../../../services/service-host.ts';

type Answer = Pick<HostFacts, 'imageProblem' | 'hasOldPasta'>;

interface Deps {
  host: Pick<ServiceHost, 'images'>;
  logger: Pick<Logger, 'warn'>;
  clock: Pick<Clock, 'nowMs'>;
  /** Returns '' for one that the kernel lacks. Default: from /proc/sys. */
  readSysctl?(name: string): string;
  /** Default: from the disk. */
  hasProgram?(path: string): boolean;
}

const allow = (setting: string): string => `set \`${setting}\` in /etc/sysctl.d, and run \`sudo sysctl --system\``;

/** The kernel's settings that forbid images. */
const obstacles = [
  { name: 'user.max_user_namespaces', value: '0', next: allow('user.max_user_namespaces=10000') },
  { name: 'kernel.unprivileged_userns_clone', value: '0', next: allow('kernel.unprivileged_userns_clone=1') },
  {
    name: 'kernel.apparmor_restrict_unprivileged_userns',
    value: '1',
    next: 'let AppArmor allow user namespaces (docs/operating/ubuntu.md#images)',
  },
];

const readFromProc = (name: string): string =>
  orElse(() => readOrEmpty(`/proc/sys/${name.replace('.', '/')}`)?.trim() ?? '', '');

interface Probed extends ProbeResult {
  /** It has failed only with a network of its own. */
  isOfNetwork: boolean;
}

async function runProbe(images: ImageSupport, service: string, hasOwnNetwork: boolean): Promise<Probed> {
  const result = await images.probe(service, hasOwnNetwork);
  const isOfNetwork = result.reason !== '' && hasOwnNetwork && (await images.probe(service, false)).reason === '';
  return { ...result, isOfNetwork };
}

/** Returns undefined if the kernel has refused a namespace or a mount. */
function remedyOfProgram(
  { reason, isOfNetwork }: Probed,
  ofUnit: string[],
  hasProgram: (path: string) => boolean,
): string | undefined {
  if (!hasProgram('/usr/bin/perl')) return 'install perl-base';
  if (!isOfNetwork) return undefined;
  if (!hasProgram(pastaProgram)) return 'run `sudo apt-get install passt`, or repeat `claudecluster setup`';
  // These words are pasta's own.
  const own = /\btun\b|\btap\b/i.test(reason)
    ? 'load the module `tun`, and give /dev/net/tun the mode 0666. A container must be given that device'
    : "look for pasta's denials in `journalctl -k`, and reinstall `passt`";
  return [...ofUnit, own, "remove `port` under `image`, so that the image shares the host's network"].join('; or ');
}

/**
 * A pass counts until the host's settings change. A failure counts only for `retryAfterMs`, because a repair may leave no
 * trace in those. The returned function never rejects.
 */
export function createImageProbe(
  deps: Deps,
): (service: string, retryAfterMs: number, hasOwnNetwork?: boolean) => Promise<Answer> {
  const {
    host: { images },
    clock,
    logger,
    readSysctl = readFromProc,
    hasProgram = existsSync,
  } = deps;
  const known = new Map<string, Probed & { stamp: string; atMs: number }>();
  return async (service, retryAfterMs, hasOwnNetwork = false) => {
    if (images === undefined) return {};
    const ofKernel = obstacles.filter(({ name, value }) => readSysctl(name) === value).map(({ next }) => next);
    const stamp = [images.settings(service), hasOwnNetwork, ...ofKernel].join('\n');
    let last = known.get(service);
    if (last?.stamp !== stamp || (last.reason !== '' && clock.nowMs() - last.atMs >= retryAfterMs)) {
      try {
        last = { stamp, ...(await runProbe(images, service, hasOwnNetwork)), atMs: clock.nowMs() };
      } catch (thrown) {
        logger.warn({ service, err: String(thrown) }, 'host not probed for images; the trial decides');
        return {};
      }
      known.set(service, last);
    }
    if (last.reason === '')
      return hasOwnNetwork && !last.hasBypass && images.hasOldPasta() ? { hasOldPasta: true } : {};

    const dropIns = images.dropIns(service).join(', ');
    const ofUnit =
      dropIns === '' ? [] : [`remove the restriction from ${dropIns}, and run \`sudo systemctl daemon-reload\``];
    const general =
      'allow ordinary users to create user namespaces and to mount in them. A container needs nesting for that';
    const remedies = ofKernel.length > 0 ? [...ofKernel, ...ofUnit] : [...ofUnit, general];
    const next = remedyOfProgram(last, ofUnit, hasProgram) ?? remedies.join('; or ');
    return { imageProblem: { seen: last.reason, next } };
  };
}
