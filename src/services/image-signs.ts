/** Recognises what an image may not do in an application's output, which is untrusted. Pure. */
import { imageMounts } from '../ports/images.ts';
import { parseDeniedWrite, saysReadOnly } from './denied-write.ts';
import { parseRefusedConnection } from './refused-connection.ts';

const lineLengthMax = 500;

const lowPort = [
  /(?<![\w/.-])(bind|listen)\b.*permission denied/i,
  /permission denied.* bind\b/i,
  /(Bind|Socket)Exception.*Permission denied/,
  // Python adds the name of a file, but no address.
  /\[Errno 13\] Permission denied\s*$/,
  /Can't connect to \('[^']*', (80|443)\)|You don't have permission to access that port/,
];

/** The user namespace has only one user, so Linux calls any other one invalid. */
const refused = /not permitted|invalid argument|read-only file system|permission denied|\bE(PERM|INVAL)\b/i;
const privileged =
  /\b([fl]?chown|chgrp|(set|init) ?groups|set(e|re|res)?[ug]id|change_privilege|su-exec|setpriv|(user|group)(add|mod)|failed switching to)\b/i;
const wantsRoot =
  /(^|\s)(su|sudo|runuser): |(must|needs? to) (be |run |be run )(as )?root|are you root|only root (can|may)|drop privilege as nonroot/i;

/** Node.js has this form for process.setuid and its siblings, and names the call only further down. */
const ofNode = /Error: (EINVAL, Invalid argument|EPERM, Operation not permitted)\s*$/;

export const wantsLowPort = (text: string): boolean =>
  !/\bunix\b|\.sock\b/.test(text) && lowPort.some((sign) => sign.test(text.slice(0, lineLengthMax)));

/** Returns the port below 1024 that such a line names after its address, or undefined. */
export function lowPortIn(text: string): number | undefined {
  const [, digits] =
    /(?:\.\d+:|\]:|:::|[\s*]:|\bport |', )([1-9]\d{0,3})\b(?![.:]\d)/.exec(text.slice(0, lineLengthMax)) ?? [];
  return Number(digits) < 1024 ? Number(digits) : undefined;
}

/** The host's name may stand for an address that the image's own network lacks. */
export const bindsForeignAddress = (text: string): boolean =>
  /\b(bind|listen)\b.*(EADDRNOTAVAIL|cannot assign requested address)|\[Errno 99\] Cannot assign/i.test(
    text.slice(0, lineLengthMax),
  );

/** Returns the words by which a line says that it needs root, such as `su:` or `setgid`. */
export function rootSignIn(text: string): string | undefined {
  const line = text.slice(0, lineLengthMax);
  const sign = wantsRoot.exec(line) ?? ofNode.exec(line) ?? (refused.test(line) ? privileged.exec(line) : null);
  return sign?.[0].trim();
}

export const needsRoot = (text: string): boolean => rootSignIn(text) !== undefined;

/** Many programs only warn of root and go on, so "should not" and "do not" are no signs. */
const rejectsRoot =
  /\b(can ?not|can't|(must|may) not|not supposed to|refus\w+ to) (be )?(run|start)\w*( [\w.-]+)? as (the )?root\b|"root" execution of .* is not permitted|how to run \w+ as root|running this as root/i;

/** A program says this after a change of user, which has had no effect. */
export const refusesRoot = (text: string): boolean => rejectsRoot.test(text.slice(0, lineLengthMax));

/** The first match counts. The warning of tini that it is not process 1 is harmless, and matches none. */
const obstacles = {
  's6-overlay': /\bs6-overlay[\w/.-]*: fatal: |\bs6-\w+: \w+: unable to \w+ \/var\/run\/s6\b/,
  'process 1': /\b(can only|must|needs to) (be |run |be run )as (pid|process( no\.?)?) ?1\b/i,
  tar: /\btar: .*Function not implemented/,
  'set-id': /\b(f?chmod\b.*not permitted|not permitted, f?chmod\b|Cannot change mode to \S*s.*not permitted)/i,
  'log of process 1': /^(?=.*\/proc\/1\/fd\/[12]\b).*(denied|no such (file|device)|nonexistent|ENOENT|EACCES)/i,
  // Java names the host twice only if it has looked up its own.
  'own name':
    /(^|: )hostname: (\S+: )?(Name or service not known|Temporary failure in name|Unknown host|Host name lookup failure|No address associated)|UnknownHostException: ([\w.-]+): \4\b|gethostbyname\(socket\.gethostname\(\)\)/,
};

/** Something that works under Docker, and that no line of the manifest allows. */
export type Obstacle = keyof typeof obstacles;

export const obstacleIn = (text: string): Obstacle | undefined =>
  (Object.keys(obstacles) as Obstacle[]).find((name) => obstacles[name].test(text.slice(0, lineLengthMax)));

/** Whether the line shows an image without an overlay. With one, only the paths of the host are read-only. */
export function meetsReadOnlyImage(text: string): boolean {
  const write = saysReadOnly(text) && !/^sysctl: /.test(text) ? parseDeniedWrite(text, 'image') : null;
  return write !== null && !imageMounts.hostFiles.includes(write.path ?? '');
}

/** Python names a failed call only in its traceback. This puts it before the error. */
export function withPythonCalls(output: readonly string[]): string[] {
  return output.map((text, at) => {
    if (!/Error: \[Errno \d+\]/.test(text)) return text;
    const frame = output.slice(Math.max(0, at - 2), at).join(' ');
    const call = privileged.exec(frame)?.[0];
    return call === undefined ? text : `${call}: ${text}`;
  });
}

/** The evidence of a failure keeps such a line, however much follows it. */
export const isImageSign = (text: string): boolean =>
  wantsLowPort(text) ||
  bindsForeignAddress(text) ||
  needsRoot(text) ||
  refusesRoot(text) ||
  obstacleIn(text) !== undefined ||
  parseDeniedWrite(text, 'image') !== null;

/** The evidence keeps such a line too, because an image with its own network may lack that port in `hostPorts`. */
export const isRefusedOnLoopback = (text: string): boolean => parseRefusedConnection(text)?.to === 'loopback';

/** The same for a line that does not say where the connection went. */
export const isRefusedSomewhere = (text: string): boolean => parseRefusedConnection(text)?.to === 'unknown';
