/** Recognises what an image may not do in an application's output, which is untrusted. Pure. */
import { parseDeniedWrite } from './denied-write.ts';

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
  /(^|\s)(su|sudo|runuser): |(must|needs? to) (be |run |be run )(as )?root|are you root|only root (can|may)|drop privilege as nonroot|s6-overlay-suexec: fatal/i;

/** Node.js has this form for process.setuid and its siblings, and names the call only further down. */
const ofNode = /Error: (EINVAL, Invalid argument|EPERM, Operation not permitted)\s*$/;

export const wantsLowPort = (text: string): boolean =>
  !/\bunix\b|\.sock\b/.test(text) && lowPort.some((sign) => sign.test(text.slice(0, lineLengthMax)));

export function needsRoot(text: string): boolean {
  const line = text.slice(0, lineLengthMax);
  return wantsRoot.test(line) || ofNode.test(line) || (refused.test(line) && privileged.test(line));
}

/** Python names a failed call only in its traceback. This puts it before the error. */
export function withPythonCalls(output: readonly string[]): string[] {
  return output.map((text, at) => {
    if (!/Error: \[Errno \d+\]/.test(text)) return text;
    const frame = output.slice(Math.max(0, at - 2), at).join(' ');
    const call = /\b(mkdir|makedirs)\b/.test(frame) ? 'mkdir' : privileged.exec(frame)?.[0];
    return call === undefined ? text : `${call}: ${text}`;
  });
}

/** The evidence of a failure keeps such a line, however much follows it. */
export const isImageSign = (text: string): boolean =>
  wantsLowPort(text) || needsRoot(text) || parseDeniedWrite(text, 'image') !== null;
