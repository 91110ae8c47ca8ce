import { expect, it, vi } from 'vitest';
import { measureUnits } from './memory.ts';

vi.mock('../../systemd/unit-processes.ts', () => ({
  processesOf: (group: string) => group.split('/').filter(Boolean),
}));
vi.mock('../../services/process-tracking.ts', () => ({
  usageOf: (members: { pid: number }[]) => ({ usedBytes: members.reduce((sum, { pid }) => sum + pid, 0) }),
}));

it("a service's memory is that of web, its slots and replicas, or of its adopted unit", async () => {
  const units = {
    'claudecluster-service@shop.service': '',
    'claudecluster-process-web.1@shop.service': '/100/20',
    'claudecluster-process-worker.2@shop.service': '/3',
    'claudecluster-service@shop-admin.service': '/7',
    'gunicorn@site.service': '/9',
  };
  const blocks = Object.entries(units).map(([unit, group]) => `ControlGroup=${group}\nId=${unit}\n`);
  const systemctl = vi.fn(async (_: string[]) => blocks.join('\n'));
  const bytes = await measureUnits(systemctl, new Map([['gunicorn@site.service', 'legacy']]));
  expect(Object.fromEntries(bytes)).toEqual({ shop: 123, 'shop-admin': 7, legacy: 9 });
  expect(systemctl.mock.calls).toEqual([[expect.arrayContaining(['gunicorn@site.service'])]]);
});
