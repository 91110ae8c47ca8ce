/**
 * Gives an image copies of the host's resolv.conf and hosts (design/images.md#the-resolvers-files). A mount of the host's
 * own file would keep showing it after a rename has replaced it.
 */
import { constants, ftruncateSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { orElse, quietly } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { hostsInOwnNetwork } from './network/hosts-file.ts';

export interface ResolverCopy {
  /** On the host, and in the image. */
  path: string;
  copy: string;
}

const resolverFiles = ['/etc/resolv.conf', '/etc/hosts'];
/** How often the copies are compared with the host's files. */
export const followEveryMs = 10_000;
/** As `ps` shows the process that does so for an image on the host's network. */
export const followerName = 'claudecluster-resolver';

const copiesIn = (scratch: string): ResolverCopy[] =>
  resolverFiles.map((path) => ({ path, copy: join(scratch, basename(path)) }));

/** Throws errno errors. */
function textFor(path: string, domains: string[]): string {
  const text = readFileSync(path, 'latin1');
  return path === '/etc/hosts' ? hostsInOwnNetwork(text, domains) : text;
}

/** The mount needs the same inode, and a reader must not find the file empty. Throws errno errors. */
function overwrite(file: string, text: string): void {
  using opened = openFile(file, constants.O_WRONLY | constants.O_CREAT);
  writeFileSync(opened.fd, text, 'latin1');
  ftruncateSync(opened.fd, text.length);
}

/**
 * Returns the copies that it could write, which on a full disk are none. Never throws.
 * @param domains those of a service with its own network
 */
export function createCopies(scratch: string, domains: string[]): ResolverCopy[] {
  const create = ({ path, copy }: ResolverCopy): boolean => {
    mkdirSync(scratch, { recursive: true });
    overwrite(copy, textFor(path, domains));
    return true;
  };
  return copiesIn(scratch).filter((one) => orElse(() => create(one), false));
}

/** Returns the copies of the process beside which a check runs. A failed write has left an empty file. Never throws. */
export const findCopies = (scratch: string): ResolverCopy[] =>
  copiesIn(scratch).filter(({ copy }) => orElse(() => statSync(copy).size > 0, false));

/**
 * Returns a function that updates each copy whose file has changed on the host. Until then, the application's own edits
 * stay. Neither throws.
 */
export function followHost(copies: ResolverCopy[], domains: string[]): () => void {
  const written = new Map(copies.map(({ copy }) => [copy, orElse(() => readFileSync(copy, 'latin1'), '')]));
  const update = ({ path, copy }: ResolverCopy): void => {
    const text = textFor(path, domains);
    if (text === written.get(copy)) return;
    overwrite(copy, text);
    written.set(copy, text);
  };
  return () => {
    for (const one of copies) quietly(() => update(one));
  };
}
