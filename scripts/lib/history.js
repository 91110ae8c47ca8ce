// Checks that this repository's history contains an earlier version.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

const run = promisify(execFile);

/**
 * Throws an Error with the git command to run if the clone at `root` lacks the commit.
 * @param {string} root
 * @param {string} name what the commit is called in reports
 * @param {string} commit all 40 digits
 */
export async function requireCommit(root, name, commit) {
  const there = await run('git', ['-C', root, 'cat-file', '-e', `${commit}^{commit}`]).then(
    () => true,
    () => false,
  );
  if (there) return;
  const shallow = await run('git', ['-C', root, 'rev-parse', '--is-shallow-repository']).catch(() => null);
  const what = shallow === null ? 'this is not a git clone' : 'this clone does not have it';
  const next = shallow?.stdout.trim() === 'true' ? 'git fetch --unshallow' : 'git fetch --all';
  throw new Error(`${name} is made from commit ${commit}, and ${what}. Run \`${next}\` in ${root}, then try again`);
}
