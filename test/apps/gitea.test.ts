import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { Host } from '../hosts/support/host.ts';
import { startWithLaptop } from '../hosts/support/laptop.ts';
import { patience } from '../support/patience.ts';
import { createAnn, writeGitea } from './support/gitea.ts';

it('every request finds its repository while Gitea gets three deployments, a rollback and a second server', {
  timeout: 900_000 * patience,
}, async () => {
  const { fleet, laptop } = await startWithLaptop(2);
  onTestFinished(fleet.stop);
  const [first, second] = fleet.hosts as [Host, Host];
  const project = join(laptop.home, 'git');
  writeGitea(project);
  await laptop.own();
  const type = async (line: string, code = 0): Promise<string> => {
    const ran = await laptop.run(['sh', '-c', line], { cwd: 'git', timeoutMs: 900_000 });
    console.log(`$ ${line}\n${ran.stdout}`);
    expect(ran.code, ran.stdout + ran.stderr).toBe(code);
    return ran.stdout;
  };
  const deploy = (number: number, code = 0): Promise<string> => {
    writeFileSync(join(project, 'CHANGES'), `change ${number}\n`);
    return type(`claudecluster deploy --yes --version ${number}.0.0`, code);
  };

  await type('claudecluster setup root@host1 --yes');
  await deploy(1);
  await type('claudecluster domains export-ca > ../ca.pem');
  await type(createAnn);
  const curl = `curl -sS -m 90 -o /dev/null --cacert ../ca.pem --resolve git.test:443:${first.address}`;
  await type(
    `${curl} -f -u ann:only-a-test --json '{"name":"notes","auto_init":true}' https://git.test/api/v1/user/repos`,
  );
  const visits = type(`for _ in $(seq 3000); do [ -e ../done ] && break
    ${curl} -w '%{http_code}\\n' https://git.test/ann/notes/raw/branch/main/README.md; sleep 0.2; done | sort | uniq -c`);

  try {
    appendFileSync(join(project, 'claudecluster.yaml'), 'overlap: true\n');
    const failed = await deploy(2, 4);
    expect(failed).toContain('the old process holds a lock on a file in "var/data/queues/common"');
    expect(failed).not.toContain('blocked');
    expect(failed).toContain('set `overlap: false`');
    // That is the default with `data`.
    await type("sed -i '/^overlap:/d' claudecluster.yaml");
    await deploy(2);
    expect(await type('claudecluster rollback git --yes')).toContain('git 1.0.0 runs on host1');

    expect(await type('claudecluster setup root@host1 root@host2 --yes')).toContain('does not start on host2');
    await type('claudecluster restart git --yes');
    expect(await deploy(3)).toContain('git 3.0.0 runs on host1');
    expect(await type('claudecluster services')).toMatch(/host2.*`hosts/);
    expect((await second.run(['pgrep', '-x', 'gitea'])).stdout).toBe('');
  } finally {
    writeFileSync(join(laptop.home, 'done'), '');
    await visits;
  }
  expect(await visits).toMatch(/^ *\d{2,} 200\n$/);
});
