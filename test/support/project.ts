import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Creates an application with a manifest in a new directory below `root`. Files that start with #! are executable. */
export function writeProject(root: string, files: Record<string, string | Buffer> = {}): string {
  const dir = mkdtempSync(join(root, 'app-'));
  for (const [path, content] of Object.entries({ 'claudecluster.yaml': 'name: shop\nrun: node a.js', ...files })) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), content, { mode: String(content).startsWith('#!') ? 0o755 : 0o644 });
  }
  return dir;
}
