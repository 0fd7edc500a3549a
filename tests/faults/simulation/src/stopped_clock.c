/*
 * Stops the system's monotonic clock, so that a simulation does not depend on how fast it runs.
 *
 * The nodes use the simulated clock, but the HTTP/2 library reads the system's clock to decide when it forgets a
 * cancelled stream. This changes the order in which the other streams fail when their connection breaks.
 *
 * The clock stops only if HIGHWATER_SIMULATION_SEED is set. Sleeping is not affected.
 */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now)
{
	if (clock != CLOCK_MONOTONIC || getenv("HIGHWATER_SIMULATION_SEED") == NULL)
		return (int)syscall(SYS_clock_gettime, clock, now);

	/* Far enough from zero that a program can subtract a duration. */
	*now = (struct timespec){ .tv_sec = 1000000 };
	return 0;
}
