import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { refusal } from '../../base/refusal.ts';
import { fakeDeployment, fakeDeployPlan, fakeServices } from '../../client/testing/services.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { DeployPlan, ServiceControl } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

const ofManifest = 'Note: The value of CACHE stays as typed';
const ofLeader = 'only the process is checked';
const ofResult = 'Note: shop was restarted in place';
const step = 'shop runs on a single host, so it is interrupted while it restarts';

const committed = fakeDeployment();
Object.assign(committed.deployment ?? {}, { collision: { nodeId: 'n1', ports: [9000] } });

interface Attempt {
  flags?: string[];
  plan?: Partial<DeployPlan>;
  record?: UpdateRecord;
}

/** Each deployment has a fresh checkout with other code. Only the cluster outlives it. */
function pipeline(change: Partial<ServiceControl> = {}) {
  let digests: string[] = [];
  const setShownNotes = vi.fn<ServiceControl['setShownNotes']>(async (notes) => {
    digests = notes.digests;
  });
  async function deploy({ flags = ['--yes'], plan, record = committed }: Attempt = {}): Promise<string> {
    const cwd = tempDir('notes');
    onTestFinished(() => removeDir(cwd));
    writeFileSync(join(cwd, 'claudecluster.yaml'), 'name: shop\nrun: sleep 100\nenv: {CACHE: $HOME/cache}\n');
    writeFileSync(join(cwd, 'code.txt'), cwd);
    const services = fakeServices({
      plan: async () => fakeDeployPlan({ notes: [ofLeader, step], procedure: [step], ...plan }),
      shownNotes: async () => digests,
      setShownNotes,
      ...change,
    });
    const world = fakeWorld(fakeSession({ getUpdate: async () => record }, { services }), { cwd });
    await run(['deploy', ...flags, '--summary', 'summary.md'], world);
    return world.out() + world.err() + readFileSync(join(cwd, 'summary.md'), 'utf8');
  }
  return { deploy, setShownNotes };
}

it('a second deployment repeats no note of the manifest, the plan or the result, and writes nothing', async () => {
  const { deploy, setShownNotes } = pipeline();
  const first = await deploy();
  for (const note of [ofManifest, `Note: ${ofLeader}`, ofResult]) expect(first).toContain(note);
  const second = await deploy();
  expect(second).not.toContain('Note');
  expect(second).toContain(`\n${step}.\n`);
  expect(setShownNotes).toHaveBeenCalledOnce();
});

it('a second deployment does not repeat the note of its snapshot', async () => {
  const { deploy } = pipeline();
  const record = structuredClone(committed);
  Object.assign(record.deployment ?? {}, {
    snapshots: [{ nodeId: 'n1', id: 'a'.repeat(64), note: 'A link is not saved.' }],
    jobs: { releaseCommand: { nodeId: 'n1', state: 'succeeded', why: '', lines: [], lineCount: 0 } },
  });
  expect(await deploy({ record })).toContain('Note: A link');
  expect(await deploy({ record })).not.toContain('Note');
});

it('a second deployment has no notes in its JSON', async () => {
  const { deploy } = pipeline();
  expect(await deploy({ flags: ['--yes', '--json'] })).toContain('furtherPortNotes');
  const second = await deploy({ flags: ['--yes', '--json'] });
  expect(second).toContain('"notes":[]');
  expect(second).not.toContain('Note');
});

it('a note with a new cause appears, and so does one that returns', async () => {
  const { deploy } = pipeline();
  await deploy();
  const second = await deploy({ plan: { notes: ['n2 is offline'] } });
  expect(new Set(second.match(/Note: .*/g))).toEqual(new Set(['Note: n2 is offline']));
  expect(await deploy()).toContain(`Note: ${ofLeader}`);
});

it('a deployment of the running release forgets no note', async () => {
  const { deploy } = pipeline();
  await deploy();
  const refusals = [refusal('already-at-target', null, '', '', '')];
  expect(await deploy({ plan: { notes: [], refusals } })).toContain('nothing to do');
  expect(await deploy()).not.toContain('Note');
});

it.each<[string, Attempt]>([
  ['a dry run', { flags: ['--dry-run'] }],
  ['a refusal', { plan: { refusals: [refusal('disk', 'n1', '', '', '')] } }],
  ['a failure', { record: { ...committed, state: 'aborted', outcome: 'rolled-back' } }],
])('the notes appear again after %s', async (_, attempt) => {
  const { deploy } = pipeline();
  await deploy(attempt);
  expect(await deploy()).toContain(ofManifest);
});

it('a detached deployment counts, and --verbose prints all notes', async () => {
  const { deploy } = pipeline();
  await deploy({ flags: ['--yes', '--detach'] });
  expect(await deploy()).not.toContain(ofManifest);
  expect(await deploy({ flags: ['--yes', '--verbose'] })).toContain(ofManifest);
});

it('a leader of 0.9.0 gets its deployments, with all notes', async () => {
  const unknown = () => Promise.reject(new ClusterError('refused', 'it needs claudecluster 0.10.0'));
  const { deploy } = pipeline({ shownNotes: unknown, setShownNotes: unknown });
  await deploy();
  expect(await deploy()).toMatch(/stays as typed.*runs on 3 of 3 hosts/s);
});
