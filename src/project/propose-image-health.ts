/** Turns the HEALTHCHECK of a Dockerfile into `health`. */
import { z } from 'zod';
import { parseOrNull } from '../base/parse-as.ts';
import { expand, type Stage, variablesOf } from './dockerfile.ts';
import { health as healthField } from './manifest-values.ts';

type Health = string | { exec: string[] };

/** Returns the arguments that Docker would run, or null without a check. */
function commandOf(stage: Stage): string[] | null {
  const written = stage.findLast(({ name }) => name === 'HEALTHCHECK')?.text ?? '';
  const command = /^(?:--\S+\s+)*CMD\b\s*(.+)/i.exec(written)?.[1];
  if (command === undefined) return null;
  const shell = stage.findLast(({ name }) => name === 'SHELL')?.words ?? ['/bin/sh', '-c'];
  return parseOrNull(command, z.array(z.string())) ?? [...shell, command];
}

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

/** Returns the port on which the HEALTHCHECK requests a page. */
export function checkedPortOf(stage: Stage): string | undefined {
  const request = requestOf(commandOf(stage) ?? []);
  return request === null ? undefined : expand(request.port, variablesOf(stage));
}

export function isHealth(value: Health): boolean {
  return healthField.read(value, { path: [], problems: [], inImage: true }) !== undefined;
}

/** @param port the port on which the image serves HTTP, which it also gets as PORT */
export function findImageHealth(stage: Stage, port: number): { health?: Health; notes: string[] } {
  const argv = commandOf(stage);
  if (argv === null) return { notes: [] };
  const request = requestOf(argv);
  const variables = new Map([...variablesOf(stage), ['PORT', String(port)]]);
  if (request !== null && Number(expand(request.port, variables)) === port && isHealth(request.path)) {
    const note = `\`health\` is the path of the HEALTHCHECK. It must answer with 2xx, and not with a redirect.`;
    return { health: request.path, notes: [note] };
  }
  const leftOut = (reason: string): { notes: string[] } => ({
    notes: [`The proposal leaves out the HEALTHCHECK, because ${reason}. Write the path of a page as \`health\`.`],
  });
  if (/(^|[\s/(;|&])(ps|pgrep|pidof|kill)(\s|$)/.test(argv.join(' ')))
    return leftOut("a check does not see the image's processes");
  if (/(^|[\s;&(])[A-Z_][A-Z\d_]*=/.test(argv.join(' '))) return leftOut('it sets a variable, which may be a secret');
  // The host would otherwise replace the variables before the command sees them.
  const health = { exec: argv.map((word) => word.split('$').join('$$')) };
  return isHealth(health) ? { health, notes: [] } : leftOut('it is not a valid command');
}
