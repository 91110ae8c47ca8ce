import { afterAll, expect, it } from 'vitest';
import { createOverlayHost } from '../../../test/support/overlay-host.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { hasStaleLocks, removeStaleLocks } from './locks.ts';

const root = tempDir('overlay-locks');
afterAll(() => removeDir(root));

it('a start deletes the pid files of its overlay, and no other file that is named like a lock', () => {
  const { base, add, processOf } = createOverlayHost(root);
  const kept = { '/app/yarn.lock': '1', '/app/tmp/pids/.keep': '', '/app/uploads/plant.pid': 'x'.repeat(513) };
  const web = processOf(add()).start().write(kept);
  expect(hasStaleLocks(base, web.read())).toBe(false);
  web.write({ '/app/tmp/pids/server.pid': '7', '/opt/httpd/logs/httpd.pid': '8' });
  expect(hasStaleLocks(base, web.read())).toBe(true);
  removeStaleLocks(base, web.read());
  expect(web.files()).toEqual(kept);
});
