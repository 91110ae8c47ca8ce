/** Gitea with SQLite, as the service `git` at git.test. */
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { condaProgram } from '../../support/conda.ts';

const files = {
  'claudecluster.yaml': `name: git
run: sh gitea.sh web --port $PORT
domain: git.test
health: /api/healthz
data: [var]
soak: 3s
`,
  // Gitea adds its keys to the configuration, so that lives with the data.
  'gitea.sh': `[ -f var/app.ini ] || cat app.ini > var/app.ini
var=$(realpath var)
exec ./gitea --work-path "$var" --config "$var/app.ini" "$@"
`,
  'app.ini': `[server]
HTTP_ADDR = 127.0.0.1
ROOT_URL = https://git.test/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
`,
};

export const createAnn =
  'claudecluster run git -- sh gitea.sh admin user create --username ann --password only-a-test --email ann@git.test --must-change-password=false';

export function writeGitea(dir: string): void {
  cpSync(condaProgram('gitea', '1.25.5'), join(dir, 'gitea'));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, name), text);
}
