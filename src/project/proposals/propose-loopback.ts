/** Makes a proposed server listen on loopback, so that other machines cannot reach it around the proxy. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Framework } from './proposal-parts.ts';

const loopback = '127.0.0.1';

/** Servers that listen on all addresses by default. Each gets `option`, unless its command names an address. */
const servers = [
  { command: 'gunicorn', given: /\s(-b|--bind)/, option: `--bind ${loopback}:$PORT` },
  { command: 'puma', given: /\s(-b|--bind|-p|--port)/, option: `-b tcp://${loopback}:$PORT` },
  { command: 'rails s(?:erver)?', given: /\s(-b|--binding)/, option: `-b ${loopback}` },
  { command: 'next start', given: /\s(-H|--hostname)/, option: `-H ${loopback}` },
  {
    command: String.raw`(?:node-red|node (?:-\S+ )*\S*node-red/red\.js)`,
    given: /uiHost/,
    option: `-D uiHost=${loopback}`,
  },
];

/** Where a program's name stands: at the start of a command, after its variables, or after `bundle exec` and the like. */
const programStart = String.raw`(?:^|[;&]\s*|=\S* +|(?:exec|run|-m) +)(?:\S*/)?`;

/** All addresses, as the value of an option or a variable that says where to listen. */
const wildcard =
  /((?:\s(?:-[abH]|--(?:address|bind|binding|host|hostname|listen))[= ]|\b(?:HOST|HOSTNAME)=)["']?(?:tcp:\/\/)?)(?:0\.0\.0\.0|\[::\]|::(?![\w:])|(?=:(?:\$|\d)))/g;

const hasMiddleware = (dir: string): boolean =>
  ['middleware', 'proxy', 'src/middleware', 'src/proxy'].some((name) =>
    ['js', 'ts'].some((ending) => existsSync(join(dir, `${name}.${ending}`))),
  );

/** `line` is the command of `web`, for a shell. One that it does not know stays as it is. */
export function onLoopback(
  dir: string,
  line: string,
  framework: Framework | null,
): { line: string; env: Record<string, string>; notes: string[] } {
  const isNext = framework?.name === 'Next.js';
  // With this address, Next.js takes a rewrite by middleware for one to another server, and answers 500.
  if (isNext && hasMiddleware(dir))
    return {
      line,
      env: {},
      notes: [`Next.js listens on all addresses, because ${loopback} breaks rewrites in middleware.`],
    };
  let changed = line
    .replace(wildcard, `$1${loopback}`)
    .replace(/(\bpuma\b[^;&|]*\s)(?:-p|--port)[= ]/, `$1-b tcp://${loopback}:`);
  for (const { command, given, option } of servers)
    changed = changed.replace(
      new RegExp(`(${programStart}${command})(?=\\s|$)([^;&|]*)`),
      (all, start: string, rest: string) => (given.test(rest) ? all : `${start} ${option}${rest}`),
    );
  const variable = /\bnext start\b/.test(line) ? undefined : framework?.addressVariable;
  return {
    line: changed,
    env: variable === undefined ? {} : { [variable]: loopback },
    notes: isNext ? [`If you add middleware that rewrites, replace ${loopback} with 0.0.0.0.`] : [],
  };
}

const addressOption =
  /(?:\s(?:-[abH]|--(?:address|bind|binding|host|hostname|ip|listen))[= ]|\buiHost=)["']?(?:tcp:\/\/)?(\S*)/g;
const loopbackByDefault = /(^|[\s/])(uvicorn|daphne|hypercorn|granian|flask)\s/;

/** Whether the command shows for certain that other machines cannot reach its server. */
export function listensOnLoopback(line: string): boolean {
  const addresses = [...line.matchAll(addressOption)].map(([, address = '']) => address);
  if (addresses.length === 0) return loopbackByDefault.test(line) && !/_HOST=/.test(line);
  return addresses.every((address) => address.startsWith(loopback) || address.startsWith('localhost'));
}
