/** Completes a spec with the port and the check that its image declares (design/images.md). */
import { type ImageSettings, imageCommand } from '../../ports/images.ts';
import { invalidSpecField, specRanges } from '../../release/service-spec.ts';
import { findScript } from '../../services/expand.ts';
import { hasPort } from '../../services/spec.ts';
import { visible } from '../manifest/field-types.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { portNamedInRun } from '../manifest/manifest-notes.ts';
import type { RunConfig } from './choose-image.ts';

interface Completed<Spec> {
  spec: Spec;
  notes: string[];
}

export interface DeclaringImage {
  config: RunConfig;
  settings: Pick<ImageSettings, 'exposed'>;
  /** Whether the image certainly cannot start this program. */
  lacks(program: string): boolean;
}

/**
 * Takes what `imageDefaults` lists, and has a note for each default that conflicts with the manifest.
 * @param given with the default 'port', its `network` is that of the running release
 */
export function withImageDefaults<Spec extends Manifest>(given: Spec, image: DeclaringImage): Completed<Spec> {
  const withPort = takePort(given, image.settings.exposed);
  const withCheck = takeCheck(withPort.spec, image);
  return { spec: withCheck.spec, notes: [...withPort.notes, ...withCheck.notes] };
}

/** Returns the part of the manifest that needs the host's network or another port, or null. */
export function conflictWithPort(manifest: Manifest, port: number): string | null {
  const { quorum, publicPorts = [], env, expand, run } = manifest;
  if (quorum !== undefined) return '`quorum`';
  if (publicPorts.length > 0) return '`publicPorts`';
  if ((env.PORT ?? expand?.PORT ?? String(port)) !== String(port)) return 'PORT in `env`';
  if ((portNamedInRun(run) ?? port) !== port) return 'the port in `run`';
  const field = invalidSpecField(JSON.parse(JSON.stringify({ ...manifest, v: 2, version: '0', network: { port } })));
  return field === 'network' ? 'a `health` with an address' : null;
}

function takePort<Spec extends Manifest>(spec: Spec, exposed: number[]): Completed<Spec> {
  const [port, ...others] = exposed;
  // A service that has its own network keeps it, or a further EXPOSE would open the image's ports on the host.
  if (!spec.imageDefaults?.includes('port') || !hasPort(spec) || port === undefined || others.length > 0)
    return { spec, notes: [] };
  const conflict = conflictWithPort(spec, port);
  if (conflict === null) return { spec: { ...spec, network: { port } }, notes: [] };
  if (spec.network !== undefined) return { spec, notes: [] };
  const note = `The image shares the host's network, because ${conflict} conflicts with its EXPOSE ${port}. To confirm that, write \`port: false\` under \`image\`.`;
  return { spec, notes: [note] };
}

function commandOf({ Healthcheck, Shell }: RunConfig): string[] {
  const [kind, ...words] = Healthcheck?.Test ?? [];
  if (words.join('').trim() === '') return [];
  if (kind === 'CMD-SHELL') return [...(Shell?.length ? Shell : ['/bin/sh', '-c']), words.join(' ')];
  return kind === 'CMD' ? words : [];
}

function takeCheck<Spec extends Manifest>(spec: Spec, image: DeclaringImage): Completed<Spec> {
  const { imageDefaults = [], run } = spec;
  const argv = commandOf(image.config);
  // A worker often shares the image of a server, whose check it would never pass.
  const isWhatItChecks = run[0] === imageCommand || hasPort(spec);
  if (!imageDefaults.includes('health') || argv.length === 0 || !isWhatItChecks) return { spec, notes: [] };
  const obstacle = whyCheckCannotPass(argv, spec, image);
  if (obstacle !== null)
    return { spec, notes: [`The image's HEALTHCHECK does not run, because ${obstacle}. Write a check as \`health\`.`] };
  // The host would otherwise replace the variables before the command sees them.
  const health = { kind: 'exec', argv: argv.map((word) => word.split('$').join('$$')) };
  return { spec: { ...spec, health, readyMs: readyMsOf(spec, image.config) }, notes: [] };
}

/** Docker keeps waiting after the start period, while `ready` is a deadline. So it gets twice that period. */
function readyMsOf({ imageDefaults, readyMs }: Manifest, { Healthcheck }: RunConfig): number {
  if (!imageDefaults?.includes('ready')) return readyMs;
  const startPeriodMs = Math.ceil((Healthcheck?.StartPeriod ?? 0) / 1e6);
  return Math.max(readyMs, Math.min(2 * startPeriodMs, specRanges.readyMs[1]));
}

export const listsProcesses = /(^|[\s/(;|&])(ps|pgrep|pidof|kill)(\s|$)/;
/** The second group is the port as written, which may be a variable. */
const localAddress = /(https:\/\/)?(?:\blocalhost\b|127\.0\.0\.1|0\.0\.0\.0|\[::1\])(?:[: ](\d+|\$\{?\w+))?/;

function whyCheckCannotPass(argv: string[], spec: Manifest, image: DeclaringImage): string | null {
  const line = argv.join(' ');
  if (listsProcesses.test(line)) return "a check does not see the image's processes";
  // A shell has commands of its own, so only the usual clients count in a script.
  const client = /^\s*(curl|wget)\s/.exec(argv[findScript(argv)] ?? '')?.[1];
  const missing = [argv[0], client].find((program) => program !== undefined && image.lacks(program));
  if (missing !== undefined) return `the image lacks ${visible(missing)}`;

  const address = localAddress.exec(line);
  if (address === null || spec.network !== undefined) return null;
  const [, secure, port = secure ? '443' : '80'] = address;
  const isOwn = /^\$\{?PORT$/.test(port) || Number(port) === spec.port;
  return isOwn ? null : `another program may answer on port ${visible(port)} of the host's network`;
}
