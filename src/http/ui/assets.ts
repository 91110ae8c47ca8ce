/** The page's script and style sheet. scripts/build.js builds them from in-browser/ into the release. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { pictureStyle } from '../../front/story/picture.ts';

/** Defined by scripts/build.js in the bundle only. */
declare const CLAUDECLUSTER_BUNDLED: boolean | undefined;

export interface Asset {
  type: string;
  text: string;
}

const read = (name: string): string => {
  // Tests run from source and use the assets in dist/.
  const dir =
    typeof CLAUDECLUSTER_BUNDLED !== 'undefined'
      ? join(__dirname, 'page')
      : fileURLToPath(new URL('../../../dist/page', import.meta.url));
  return readFileSync(join(dir, name), 'utf8');
};

/** Returns null for an unknown path. Throws if the file is missing from the release. */
export function assetAt(path: string): Asset | null {
  if (path === '/app.css') return { type: 'text/css', text: `${read('page.css')}${pictureStyle}` };
  return path === '/app.js' ? { type: 'text/javascript', text: read('page.js') } : null;
}
