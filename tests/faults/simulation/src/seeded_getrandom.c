/*
 * Replaces getrandom(2) with a generator that can be seeded, so that a simulation is reproducible.
 *
 * Rust's standard library uses getrandom to seed its hash maps. The async runtime uses the same random keys
 * to decide which branch of a `select!` it polls first. Both affect a simulation. The standard library calls
 * getrandom through a weak symbol, so a program can replace it with its own function.
 *
 * If HIGHWATER_SIMULATION_SEED is set, all bytes are derived from its value (SplitMix64). Otherwise, they
 * come from the operating system.
 */
#define _GNU_SOURCE
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>

/*
 * Number of bytes generated on this thread. Each thread has its own sequence, so random numbers used by the
 * main thread do not affect the thread that runs the simulation.
 */
static _Thread_local uint64_t drawn;

ssize_t getrandom(void *buffer, size_t length, unsigned int flags)
{
	const char *seed = getenv("HIGHWATER_SIMULATION_SEED");
	if (seed == NULL)
		return syscall(SYS_getrandom, buffer, length, flags);

	const uint64_t base = strtoull(seed, NULL, 10);
	unsigned char *out = buffer;
	for (size_t i = 0; i < length; i++) {
		const uint64_t step = ++drawn;
		uint64_t mixed = base + step * 0x9e3779b97f4a7c15ULL;
		mixed = (mixed ^ (mixed >> 30)) * 0xbf58476d1ce4e5b9ULL;
		mixed = (mixed ^ (mixed >> 27)) * 0x94d049bb133111ebULL;
		out[i] = (unsigned char)(mixed ^ (mixed >> 31));
	}
	return (ssize_t)length;
}
