/** Records how scarce a guest's memory becomes. */
import type { Guest } from './guest.ts';

/** One small process that starts no others, and prints KiB four times a second. */
const sampler = String.raw`$| = 1;
  while (open my $file, "<", "/proc/meminfo") {
    my %kib = map /(\S+): +(\d+)/, <$file>;
    print "$kib{MemAvailable} ", $kib{SwapTotal} - $kib{SwapFree};
    select undef, undef, undef, 0.25;
  }`;

export interface MemoryUse {
  availableMibMin: number;
  swapMibMax: number;
  /** Since the boot, including those at the limit of a unit. */
  oomKills: number;
}

export async function startSampling({ sh }: Guest): Promise<void> {
  await sh(`echo '${sampler}' > /run/sampler.pl
    systemd-run -p StandardOutput=append:/run/memory -p MemorySwapMax=0 perl -l /run/sampler.pl`);
}

/** Returns the extremes since the last call. */
export async function takeMemoryUse({ sh }: Guest): Promise<MemoryUse> {
  const output = await sh("sed -n 's/^oom_kill //p' /proc/vmstat; cat /run/memory; : > /run/memory");
  const [oomKills, ...samples] = output.split('\n');
  const mib = (column: number): number[] => samples.map((line) => Math.round(Number(line.split(' ')[column]) / 1_024));
  return { availableMibMin: Math.min(...mib(0)), swapMibMax: Math.max(...mib(1)), oomKills: Number(oomKills) };
}
