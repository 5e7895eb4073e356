/* Wine 8 lacks bcryptprimitives.dll, from which Rust takes its random numbers. This has the one function that Rust calls. */
#include <windows.h>
#include <ntsecapi.h>

__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE buffer, SIZE_T length) {
    return RtlGenRandom(buffer, (ULONG)length);
}
