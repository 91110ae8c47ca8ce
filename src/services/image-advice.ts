/** The remedies for an image that needs root, a low port, another port than PORT, or a read-only path. Pure. */

import { posix } from 'node:path';
import { isWithin } from '../base/paths.ts';
import type { ReleaseSettings } from '../ports/deployment.ts';
import type { KnownImage } from '../ports/images.ts';
import { imageMounts } from '../ports/images.ts';
import { type DeniedWrite, parseDeniedWrite } from './denied-write.ts';
import { needsRoot, wantsLowPort, withPythonCalls } from './image-signs.ts';

const lowestPort = 1024;
const directoriesMax = 5;
/** Any other path would need quotes in the manifest, or could hide commands for the terminal. */
const plainPath = /^[\w./@+-]{1,200}$/;

const onPort = 'Make it listen on $PORT, through `run` or a variable in `env`';
const lowPortAdvice = `an image cannot listen on a port below ${lowestPort}. ${onPort}, or configure it for 8080 and set \`port: 8080\` in the manifest.`;
const rootAdvice =
  'it needs root to change its user or the owner of a file, but an image runs as one ordinary user, who already owns `data` and `writable`. Remove that step. If it is in the ENTRYPOINT, set `entrypoint: []` under `image`, and name the program in `run`.';

/** @param seen the result of the last health check */
export function adviseOnImagePort(seen: string, { image, port }: Partial<ReleaseSettings>): string[] {
  const checked = /(?:nothing listens on port |connection refused on (?:127\.0\.0\.1:|loopback port ))(\d+)/.exec(
    seen,
  )?.[1];
  if (image === undefined || checked === undefined) return [];
  if (port && port !== Number(checked))
    return [
      `the check uses port ${checked}, because \`health\` names it or \`dev up\` has assigned it in place of \`port\`. ${onPort}.`,
    ];
  const actual = /; \S+ listens on (\d+)/.exec(seen)?.[1];
  if (actual !== undefined)
    return [`it listens on port ${actual} instead of $PORT. ${onPort}, or set \`port: ${actual}\` in the manifest.`];
  const likely = image.exposed?.find((one) => one >= lowestPort && one !== Number(checked));
  const fixed = likely === undefined ? 'its `port`' : `\`port: ${likely}\`, which the image exposes,`;
  return [
    `it does not listen on $PORT. ${onPort}, or set ${fixed} in the manifest. If it only starts slowly, raise \`ready\`.`,
  ];
}

/** `output` has no colours. With `hidesPath`, the sentences quote nothing of it. */
export function adviseOnImage(output: readonly string[], image: KnownImage, hidesPath: boolean): string[] {
  const withoutRoot = withPythonCalls(output).filter((text) => !needsRoot(text));
  const writes = withoutRoot.flatMap((text) => parseDeniedWrite(text, 'image') ?? []);
  return [
    ...(withoutRoot.length < output.length ? [rootAdvice] : []),
    ...(output.some(wantsLowPort) ? [lowPortAdvice] : []),
    ...(writes.length > 0 ? adviseOnWrites(hidesPath ? [] : writes, image) : []),
  ];
}

function adviseOnWrites(writes: DeniedWrite[], { workdir = '/', writable, data }: KnownImage): string[] {
  const resolve = (path: string): string => posix.resolve(workdir, path);
  const named = writes.flatMap(({ path, target }) =>
    path && plainPath.test(path) ? { path: resolve(path), target } : [],
  );
  if (named.length === 0)
    return [
      'it cannot write a file, because the image is read-only. List its directory in the manifest: under `data` if its files must survive deployments, or under `writable` for a cache.',
    ];

  const open = [...imageMounts.temporary, '/var/run', ...writable, ...data].map(resolve);
  const denied = named.filter(({ path }) => !open.some((dir) => isWithin(path, dir)));
  const last = denied.at(-1);
  if (last === undefined) return [];
  const problem = `it cannot write ${last.path}, because the image is read-only`;
  const contains = (dir: string, paths: string[]): boolean => paths.some((path) => isWithin(resolve(path), dir));
  const canList = (dir: string): boolean => dir !== '/' && !contains(dir, data);
  if (!canList(directoryOf(last)))
    return [
      `${problem}. Make it write to /tmp, or to a directory of its own that you list under \`writable\` or \`data\`.`,
    ];

  const added = [...new Set(denied.map(directoryOf))].filter(canList).slice(-directoriesMax);
  const lineOf = (field: string, listed: string[]): string => {
    const outermost = [...listed, ...added].filter(
      (path) => !added.some((dir) => dir !== path && contains(dir, [path])),
    );
    return `\`${field}: [${outermost.join(', ')}]\``;
  };
  // `data` around the code or the system would keep their first version forever.
  const toKeep = added.some((dir) => contains(dir, [workdir, '/etc', '/usr/lib', '/var/lib', ...writable]))
    ? 'move them to a directory of their own, and list that under `data`'
    : `set ${lineOf('data', data)} instead`;
  return [
    `${problem}. Set ${lineOf('writable', writable)} in the manifest. If those files must survive deployments, ${toKeep}.`,
  ];
}

/** A server creates several directories in its own part of /var, and reports only the first. */
function directoryOf({ path, target }: DeniedWrite & { path: string }): string {
  const dir = target === 'directory' ? path : posix.dirname(path);
  return /^\/var\/(cache|lib|log|spool)\/[^/]+/.exec(dir)?.[0] ?? dir;
}
