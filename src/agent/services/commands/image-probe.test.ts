import { expect, it, vi } from 'vitest';
import { createImageProbe } from './image-probe.ts';

function setUp() {
  const state = {
    reason: '',
    ofNetwork: '',
    lacks: '',
    files: 'a',
    nowMs: 0,
    isOld: false,
    hasBypass: false,
    sysctls: {} as Record<string, string>,
  };
  const probe = vi.fn(async (_: string, hasOwnNetwork: boolean) => ({
    reason: state.reason || (hasOwnNetwork ? state.ofNetwork : ''),
    ...(state.hasBypass && { hasBypass: true as const }),
  }));
  const ask = createImageProbe({
    host: { images: { probe, settings: () => state.files, dropIns: () => [], hasOldPasta: () => state.isOld } },
    clock: { nowMs: () => state.nowMs },
    logger: { warn: () => {} },
    hasProgram: (path) => path !== state.lacks,
    readSysctl: (name) => state.sysctls[name] ?? '',
  });
  return { state, probe, ask };
}

it('a passed probe is repeated only for another service, or after a change of the units', async () => {
  const { state, probe, ask } = setUp();
  for (const service of ['shop', 'shop', 'blog']) expect(await ask(service, 0)).toEqual({});
  expect(probe).toHaveBeenCalledTimes(2);
  Object.assign(state, { files: 'b', reason: 'denied' });
  expect(await ask('shop', 0)).toMatchObject({ imageProblem: { seen: 'denied' } });
});

it.each([
  ['user.max_user_namespaces', '0', 'user.max_user_namespaces=10000'],
  ['kernel.unprivileged_userns_clone', '0', 'kernel.unprivileged_userns_clone=1'],
  ['kernel.apparmor_restrict_unprivileged_userns', '1', 'ubuntu.md#images'],
])('%s=%s ends a pass, and has its own remedy', async (name, value, remedy) => {
  const { state, ask } = setUp();
  await ask('shop', 0);
  Object.assign(state, { sysctls: { [name]: value }, reason: 'denied' });
  expect((await ask('shop', 0)).imageProblem?.next).toContain(remedy);
});

it('a repaired host passes at once, unless the caller accepts a recent failure', async () => {
  const { state, ask } = setUp();
  state.reason = 'denied';
  await ask('shop', 0);
  state.reason = '';
  expect(await ask('shop', 60_000)).toHaveProperty('imageProblem');
  expect(await ask('shop', 0)).toEqual({});
});

it('a probe that could not be tried refuses nothing, and is no pass', async () => {
  const { state, probe, ask } = setUp();
  state.reason = 'denied';
  probe.mockRejectedValueOnce(new Error('the disk is full'));
  expect(await ask('shop', 0)).toEqual({});
  expect(await ask('shop', 0)).toHaveProperty('imageProblem');
});

it.each([
  [{ ofNetwork: 'any words', lacks: '/usr/bin/pasta' }, 'apt-get install passt'],
  [{ ofNetwork: 'Failed to open() /dev/net/tun: Permission denied' }, 'mode 0666'],
  [{ ofNetwork: 'Failed to sandbox process, exiting' }, 'journalctl -k'],
  [{ reason: 'any words', lacks: '/usr/bin/perl' }, 'install perl-base'],
  [{ reason: 'pasta: no namespace', lacks: '/usr/bin/pasta' }, 'create user namespaces'],
])('after a pass on the shared network, the probe of an own one with %j advises "%s"', async (fault, remedy) => {
  const { state, ask } = setUp();
  await ask('shop', 0);
  Object.assign(state, fault);
  expect((await ask('shop', 0, true)).imageProblem?.next).toContain(remedy);
});

it('an old pasta is reported only to an image that uses it, and only until it is replaced', async () => {
  const { state, ask } = setUp();
  state.isOld = true;
  expect(await ask('shop', 0)).toEqual({});
  expect(await ask('shop', 0, true)).toEqual({ hasOldPasta: true });
  state.isOld = false;
  expect(await ask('shop', 0, true)).toEqual({});
});

it('an old pasta is not reported if TCP has bypassed it in the probe', async () => {
  const { state, ask } = setUp();
  Object.assign(state, { isOld: true, hasBypass: true });
  expect(await ask('shop', 0, true)).toEqual({});
});
