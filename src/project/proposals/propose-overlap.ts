/** Decides whether two releases of a proposed service can share its `data` without losing a write. */
import { posix } from 'node:path';
import { type Extra, listDependencies, readSources } from './propose-extras.ts';

/** Each upload is a file of its own. A directory named `data` or `storage` may hold anything. */
const uploadsName =
  /^(\w+[-_])?upload(s|ed)?([-_]?(files|images))?$|^(media([-_]?(files|root))?|attachments|avatars)$/i;

/** These packages keep a file in memory, or lock it for one process. */
const fileStore =
  /^(lowdb|(@seald-io\/)?nedb(-promises)?|lokijs|node-persist|node-json-db|keyv-file|sql\.js|(classic-)?level(down)?|pouchdb(-node)?|@electric-sql\/pglite|duckdb|@duckdb\/node-api|tinydb|pickledb|whoosh|pstore)$|\/(b?bolt|badger|goleveldb|pebble|buntdb|bleve)(\/v\d+)?$/;
const writesWholeFile =
  /\b(writeFile(Sync)?|writeJson(Sync)?|WriteFile|write_text|(File|Bun)\.write|file_put_contents)\(|\b(json|pickle|yaml|Marshal)\.(safe_)?dump\(|\bshelve\.open\(|\b(PStore|YAML::Store)\b/;

function holdsOnlyKnownFiles({ name, value }: Extra): boolean {
  // SQLite locks its file for each transaction.
  if (name === 'data') return true;
  return name !== 'uploads' || value.split(' ').every((path) => uploadsName.test(posix.basename(path)));
}

/**
 * Whether these offers put only SQLite and uploads into `data`, and nothing suggests another store beside them.
 * In doubt it returns false, which only lets requests wait during a deployment.
 */
export function canShareData(dir: string, offers: Extra[]): boolean {
  return (
    offers.every(holdsOnlyKnownFiles) &&
    !listDependencies(dir).some((name) => fileStore.test(name)) &&
    !readSources(dir).some(([, text]) => writesWholeFile.test(text))
  );
}
