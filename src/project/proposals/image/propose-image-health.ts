/** Turns the HEALTHCHECK of a Dockerfile, and the checks that override it, into `health` and `ready`. */
import { z } from 'zod';
import { parseOrNull } from '../../../base/parse-as.ts';
import { specRanges } from '../../../release/service-spec.ts';
import { expand, type Stage, variablesOf } from '../../image/dockerfile.ts';
import { listsProcesses } from '../../image/image-defaults.ts';
import { defaultReadyMs } from '../../manifest/manifest.ts';
import { health as healthField } from '../../manifest/manifest-values.ts';
import { durationMsOf, type ImageCheck, listText, type Statement } from './image-statement.ts';

type Health = string | { exec: string[] };

interface ProposedCheck {
  health?: Health | undefined;
  ready?: string | undefined;
  /** Without `health`, the service runs the image's own check. */
  isOfImage?: boolean;
  notes: string[];
}

const ownSource = 'the HEALTHCHECK';

function readHealthcheck(stage: Stage): ImageCheck {
  const source = ownSource;
  const written = stage.findLast(({ name }) => name === 'HEALTHCHECK')?.text ?? '';
  const [, options = '', line] = /^((?:--\S+\s+)*)CMD\b\s*(.+)/i.exec(written) ?? [];
  if (line === undefined) return { source, command: { kind: 'disabled' }, timings: {} };
  const shell = stage.findLast(({ name }) => name === 'SHELL')?.words ?? ['/bin/sh', '-c'];
  const argv = parseOrNull(line, z.array(z.string())) ?? [...shell, line];
  const timings = Object.fromEntries([...options.matchAll(/--([\w-]+)=(\S+)/g)].map(([, key, value]) => [key, value]));
  return { source, command: { kind: 'command', argv }, timings };
}

/** As under Docker, a check inherits what it leaves out. */
function override(base: ImageCheck, check: ImageCheck): ImageCheck {
  const { source, command } = check.command.kind === 'inherited' ? base : check;
  return { source, command, timings: { ...base.timings, ...check.timings } };
}

const checkOf = (stage: Stage, statements: Statement[]): ImageCheck =>
  statements.flatMap((one) => one.check ?? []).reduceRight(override, readHealthcheck(stage));

/** The options of curl and wget that leave the request a plain GET or HEAD. */
const plainOption =
  /^(-[fsSqIk46]+|-nv|-q?O\S*|-[mtT]\d*|-o|-|\d+|\/dev\/null|--(fail(-with-body)?|silent|show-error|quiet|no-verbose|spider|head|insecure|no-check-certificate|no-proxy|output(-document)?|tries|timeout|max-time|connect-timeout|retry)(=\S+)?)$/;
const localUrl = /^(?:http:\/\/)?(?:localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1\])(?::([^/]+))?(\/[\w./?=%~+-]*)?$/;

/** Returns null unless the command only requests a page. The port is as written, so it may be a variable. */
function requestOf(argv: string[]): { port: string; path: string } | null {
  const line = (argv.at(-2) === '-c' ? argv.slice(-1) : argv).join(' ');
  const [program = '', ...words] = line
    .replace(/\s*\|\|\s*(exit\s+\d+|false)\s*;?\s*$/, '')
    .replace(/\s[12&]?>\s*(\/dev\/null|&1)/g, '')
    .replace(/["']/g, '')
    .trim()
    .split(/\s+/);
  const [url = '', ...others] = words.filter((word) => !plainOption.test(word));
  const parts = localUrl.exec(url);
  if (!/(^|\/)(curl|wget)$/.test(program) || others.length > 0 || parts === null) return null;
  return { port: parts[1] ?? '80', path: parts[2] ?? '/' };
}

/** Returns the port on which the check requests a page. */
export function checkedPortOf(stage: Stage, statements: Statement[]): string | undefined {
  const { command } = checkOf(stage, statements);
  const request = command.kind === 'command' ? requestOf(command.argv) : null;
  return request === null ? undefined : expand(request.port, variablesOf(stage));
}

function isHealth(value: Health): boolean {
  return healthField.read(value, { path: [], problems: [], inImage: true }) !== undefined;
}

function healthOf({ source, command }: ImageCheck, stage: Stage, port: number): ProposedCheck {
  if (!('argv' in command)) {
    const note = `The image's HEALTHCHECK runs, although ${source} turns it off. To replace it, write \`health\`.`;
    return { notes: 'argv' in readHealthcheck(stage).command ? [note] : [] };
  }
  const { argv } = command;
  const request = requestOf(argv);
  const variables = new Map([...variablesOf(stage), ['PORT', String(port)]]);
  if (request !== null && Number(expand(request.port, variables)) === port && isHealth(request.path)) {
    const note = `\`health\` is the path of ${source}. It must answer with 2xx, and not with a redirect.`;
    return { health: request.path, notes: [note] };
  }
  const seesProcesses = listsProcesses.test(argv.join(' '));
  if (source === ownSource) return { isOfImage: !seesProcesses, notes: [] };
  const leftOut = (reason: string): ProposedCheck => ({
    notes: [`The proposal leaves out ${source}, because ${reason}. Write the path of a page as \`health\`.`],
  });
  if (command.kind === 'template') return leftOut('Compose fills in its variables');
  if (seesProcesses) return leftOut("a check does not see the image's processes");
  if (/(^|[\s;&(])[A-Z_][A-Z\d_]*=/.test(argv.join(' '))) return leftOut('it sets a variable, which may be a secret');
  // The host would otherwise replace the variables before the command sees them.
  const health = { exec: argv.map((word) => word.split('$').join('$$')) };
  return isHealth(health) ? { health, notes: [] } : leftOut('it is not a valid command');
}

/** Docker keeps waiting after the start period, while `ready` is a deadline. So it gets twice that period. */
function readyOf({ command, timings }: ImageCheck): ProposedCheck {
  if (command.kind === 'disabled') return { notes: [] };
  const readyMs = Math.min(2 * durationMsOf(timings['start-period'] ?? ''), specRanges.readyMs[1]);
  if (readyMs <= defaultReadyMs) return { notes: [] };
  const note = "`ready` allows twice the check's start period. A release that is not healthy by then rolls back.";
  return { ready: `${Math.ceil(readyMs / 1_000)}s`, notes: [note] };
}

function notesOnTimings({ timings }: ImageCheck): string[] {
  const names = ['interval', 'timeout', 'retries'].filter((name) => name in timings);
  if (names.length === 0) return [];
  return [`The proposal leaves out the check's ${listText(names)}. Hosts have their own, and allow each check 5s.`];
}

/** @param port the port on which the image serves HTTP, which it also gets as PORT */
export function findImageHealth(stage: Stage, port: number, statements: Statement[]): ProposedCheck {
  const check = checkOf(stage, statements);
  const statedPath = statements.flatMap(({ healthPath }) => healthPath ?? []).find(isHealth);
  const { ready, notes: notesOnReady } = readyOf(check);
  if (statedPath !== undefined) return { health: statedPath, ready, notes: notesOnReady };
  const { health, isOfImage = false, notes } = healthOf(check, stage, port);
  return { health, ready, isOfImage, notes: [...notes, ...notesOnReady, ...(health ? notesOnTimings(check) : [])] };
}
