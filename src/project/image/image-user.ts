/** Decides which user an image runs as, and gives that user a name. */
import { ClusterError } from '../../errors.ts';
import { type ImageUser, imageState } from '../../ports/images.ts';
import { sizeText } from '../../release/size-limit.ts';
import { visible } from '../manifest/field-types.ts';
import type { Contents } from './contents.ts';
import { type ImageTree, leafOf } from './image-tree.ts';
import { documentBytesMax, tooLarge } from './limits.ts';

/** `gid` and `home` are only meaningful for a user. */
interface Account {
  name: string;
  id: number;
  gid: number;
  home: string;
}

interface AccountFile {
  /** Takes a name or a number. Throws ClusterError 'release-invalid' for an unknown name. */
  idOf(written: string): number;
  find(nameOrId: string | number): Account | undefined;
  /** Adds a line, which ends with `rest`, unless the id has one. Returns its name. */
  ensure(id: number, rest: string): string;
}

const firstOrdinaryId = 1000;
const accountLine = /^([^\s:#]+):[^:\n]*:(\d+):(\d*)(?::[^:\n]*:([^:\n]*))?/gm;

/** @param source the setting that names the user, for errors */
async function openAccountFile(
  tree: ImageTree,
  contents: Contents,
  file: 'passwd' | 'group',
  source: string,
): Promise<AccountFile> {
  const entry = leafOf(tree.resolve(['etc', file])?.node);
  if (entry !== undefined && entry.size > documentBytesMax)
    throw tooLarge(`/etc/${file} has ${sizeText(entry.size)}`, `at most ${sizeText(documentBytesMax)}`);
  const text = entry?.size ? await contents.read(entry) : '';
  const accounts = new Map<string | number, Account>();
  // The first line for a name or an id counts.
  for (const [, name = '', id, gid, home = ''] of [...text.matchAll(accountLine)].reverse()) {
    const account = { name: Buffer.from(name, 'latin1').toString(), id: Number(id), gid: Number(gid), home };
    accounts.set(account.name, account).set(account.id, account);
  }
  return {
    find: (nameOrId) => accounts.get(nameOrId),
    idOf(written) {
      if (/^\d+$/.test(written)) return Number(written);
      const id = written === 'root' ? 0 : accounts.get(written)?.id;
      if (id !== undefined) return id;
      throw new ClusterError(
        'release-invalid',
        `${source} names ${visible(written)}, which is not in the image's /etc/${file}`,
        {
          next: 'create it in the Dockerfile, or write a number, such as 1000',
        },
      );
    },
    ensure(id, rest) {
      const known = accounts.get(id);
      if (known !== undefined) return known.name;
      const usual = id === 0 ? 'root' : 'app';
      const name = accounts.has(usual) ? `${usual}${id}` : usual;
      const separator = text === '' || text.endsWith('\n') ? '' : '\n';
      tree.put(['etc', file], contents.add(`${text}${separator}${name}:x:${id}:${rest}\n`));
      return name;
    },
  };
}

/** Users are written as USER[:GROUP]. */
export interface UserChoice {
  /** The image's USER, or ''. */
  ofImage: string;
  ofManifest: string | undefined;
  /** Whether a USER that is root may stay root. */
  allowsRoot: boolean;
  /** As in self-restart.ts. */
  findSelfRestart(): Promise<string[] | null>;
}

/**
 * `home` is that of the user whom Docker would run, or '' without one. Throws ClusterError 'release-invalid', and like
 * `Contents.read`.
 */
export async function addUser(
  tree: ImageTree,
  contents: Contents,
  { ofImage, ofManifest, allowsRoot, findSelfRestart }: UserChoice,
): Promise<{ user: ImageUser; home: string }> {
  const source = ofManifest === undefined ? "the image's USER" : 'image.user';
  const users = await openAccountFile(tree, contents, 'passwd', source);
  const groups = await openAccountFile(tree, contents, 'group', source);
  const homeOf = (name: string, uid: number): string =>
    (users.find(name) ?? users.find(uid))?.home ?? (uid === 0 ? '/root' : '');
  const add = (uid: number, gid: number): Pick<ImageUser, 'uid' | 'gid' | 'name'> => {
    groups.ensure(gid, '');
    return { uid, gid, name: users.ensure(uid, `${gid}::${imageState}:/bin/sh`) };
  };

  const [name = '', group = ''] = (ofManifest ?? ofImage).split(':');
  const uid = users.idOf(name || 'root');
  const home = homeOf(name, uid);
  const addNamed = (): ReturnType<typeof add> =>
    add(uid, group === '' ? ((users.find(name) ?? users.find(uid))?.gid ?? uid) : groups.idOf(group));
  const addSubstitute = (): ReturnType<typeof add> => {
    let free = firstOrdinaryId;
    while (users.find(free) ?? groups.find(free)) free += 1;
    return add(free, free);
  };
  if (ofManifest === undefined && uid !== 0) return { user: { ...addNamed(), isSubstitute: false }, home };
  if (ofManifest === undefined && !allowsRoot) return { user: { ...addSubstitute(), isSubstitute: true }, home };

  const restart = ofManifest === undefined ? await findSelfRestart() : null;
  if (restart === null) return { user: { ...addNamed(), isSubstitute: false, ignoresChanges: true }, home };
  const target = restart.map((word) => users.find(word)).find((account) => account !== undefined && account.id !== 0);
  const user = target === undefined ? addSubstitute() : add(target.id, target.gid);
  return { user: { ...user, isSubstitute: true, ignoresChanges: true }, home: target?.home ?? home };
}
