/** Decides which user an image runs as, and gives that user a name. */
import { ClusterError } from '../../errors.ts';
import { type ImageSettings, imageState } from '../../ports/images.ts';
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

async function openAccountFile(tree: ImageTree, contents: Contents, file: 'passwd' | 'group'): Promise<AccountFile> {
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
        `the image's USER names ${visible(written)}, which is not in its /etc/${file}`,
        {
          next: 'create it in the Dockerfile, or write a number, such as `USER 1000`',
        },
      );
    },
    ensure(id, rest) {
      const known = accounts.get(id);
      if (known !== undefined) return known.name;
      const name = accounts.has('app') ? `app${id}` : 'app';
      const separator = text === '' || text.endsWith('\n') ? '' : '\n';
      tree.put(['etc', file], contents.add(`${text}${separator}${name}:x:${id}:${rest}\n`));
      return name;
    },
  };
}

/**
 * `home` is that of the image's own USER, also if it is root, or '' without one. Throws ClusterError 'release-invalid',
 * and like `Contents.read`.
 * @param written the image's USER, as USER[:GROUP], or ''
 */
export async function addUser(
  tree: ImageTree,
  contents: Contents,
  written: string,
): Promise<{ user: ImageSettings['user']; home: string }> {
  const users = await openAccountFile(tree, contents, 'passwd');
  const groups = await openAccountFile(tree, contents, 'group');
  const [user = '', group = ''] = written.split(':');
  let uid = users.idOf(user || 'root');
  const isSubstitute = uid === 0;
  const home = (users.find(user) ?? users.find(uid))?.home ?? (isSubstitute ? '/root' : '');
  if (isSubstitute) {
    uid = firstOrdinaryId;
    while (users.find(uid) ?? groups.find(uid)) uid += 1;
  }
  const ownGid = isSubstitute ? uid : ((users.find(user) ?? users.find(uid))?.gid ?? uid);
  const gid = group === '' || isSubstitute ? ownGid : groups.idOf(group);
  groups.ensure(gid, '');
  const name = users.ensure(uid, `${gid}::${imageState}:/bin/sh`);
  return { user: { uid, gid, name, isSubstitute }, home };
}
