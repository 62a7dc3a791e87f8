/*
 * incus-quick: runs the command line's own JavaScript in QuickJS, which starts in a millisecond where Node needs fifty.
 *
 * incus-quick BYTECODE NODE SCRIPT ARGUMENTS...   runs the command, or starts NODE SCRIPT ARGUMENTS... before it does anything
 * incus-quick --compile SOURCE BYTECODE           part of the build
 *
 * This file holds system calls and nothing else. What is made of them is in src/quick.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <quickjs/quickjs.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#define READ_MAX (256 * 1024)
#define INPUT_WAIT_MS 50
/* With the default of 256 KiB, QuickJS searches for cycles several times while it loads the code. */
#define FIRST_COLLECTION_BYTES (8 << 20)

extern char **environ;
static char **node_argv;
static volatile uint32_t caught;
/* The command has connected or written something, so Node cannot take over any more. */
static int is_committed;

/* An error as Node has it: with code, system call and path. */
static JSValue failed(JSContext *js, const char *syscall, const char *path) {
    const char *code = strerrorname_np(errno);
    JSValue error = JS_NewError(js);
    char text[512];
    snprintf(text, sizeof text, "%s: %s", code ? code : "EIO", strerror(errno));
    JS_SetPropertyStr(js, error, "message", JS_NewString(js, text));
    JS_SetPropertyStr(js, error, "code", JS_NewString(js, code ? code : "EIO"));
    JS_SetPropertyStr(js, error, "syscall", JS_NewString(js, syscall));
    if (path) JS_SetPropertyStr(js, error, "path", JS_NewString(js, path));
    return JS_Throw(js, error);
}

static int32_t int_of(JSContext *js, JSValueConst value) {
    int32_t result = 0;
    JS_ToInt32(js, &result, value);
    return result;
}

static _Noreturn void hand_over(void) {
    signal(SIGPIPE, SIG_DFL);
    execvp(node_argv[0], node_argv);
    fprintf(stderr, "Error: cannot start %s: %s\n", node_argv[0], strerror(errno));
    _exit(127);
}

/* Returns only if the command has begun. */
static JSValue js_hand_over(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)js, (void)self, (void)argc, (void)argv;
    if (!is_committed) hand_over();
    return JS_UNDEFINED;
}

static JSValue js_exit(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    _exit(int_of(js, argv[0]));
}

static JSValue js_read_file(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    const char *path = JS_ToCString(js, argv[0]);
    if (!path) return JS_EXCEPTION;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct stat file;
    uint8_t *bytes = NULL;
    size_t have = 0, room = 0;
    JSValue result = JS_UNDEFINED;
    if (fd < 0 || fstat(fd, &file) < 0) {
        result = failed(js, "open", path);
        goto end;
    }
    room = (size_t)file.st_size + 4096;
    bytes = malloc(room);
    for (ssize_t got; bytes && (got = read(fd, bytes + have, room - have)) != 0; have += (size_t)got) {
        if (got < 0) {
            result = failed(js, "read", path);
            goto end;
        }
        if (have + (size_t)got == room) bytes = realloc(bytes, room *= 2);
    }
    result = bytes ? JS_NewArrayBufferCopy(js, bytes, have) : JS_ThrowOutOfMemory(js);
end:
    if (fd >= 0) close(fd);
    free(bytes);
    JS_FreeCString(js, path);
    return result;
}

/* mode(path, follow): the file's mode */
static JSValue js_mode(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    const char *path = JS_ToCString(js, argv[0]);
    if (!path) return JS_EXCEPTION;
    struct stat file;
    int status = JS_ToBool(js, argv[1]) ? stat(path, &file) : lstat(path, &file);
    JSValue result = status < 0 ? failed(js, "stat", path) : JS_NewInt32(js, (int32_t)file.st_mode);
    JS_FreeCString(js, path);
    return result;
}

static JSValue js_access(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    const char *path = JS_ToCString(js, argv[0]);
    if (!path) return JS_EXCEPTION;
    JSValue result = access(path, int_of(js, argv[1])) < 0 ? failed(js, "access", path) : JS_UNDEFINED;
    JS_FreeCString(js, path);
    return result;
}

/* Part of a buffer: argv[0] is the buffer, then offset and length. */
static const uint8_t *bytes_of(JSContext *js, JSValueConst *argv, size_t *length) {
    size_t size = 0, offset = (size_t)int_of(js, argv[1]);
    const uint8_t *bytes = JS_GetArrayBuffer(js, &size, argv[0]);
    *length = (size_t)int_of(js, argv[2]);
    if (offset + *length <= size) return bytes + offset;
    JS_ThrowRangeError(js, "beyond the end");
    return NULL;
}

/* write(fd, buffer, offset, length): writes all of it. */
static JSValue js_write(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    size_t length, at = 0;
    int fd = int_of(js, argv[0]);
    const uint8_t *bytes = bytes_of(js, argv + 1, &length);
    if (!bytes && length > 0) return JS_EXCEPTION;
    is_committed = 1;
    while (at < length) {
        ssize_t put = write(fd, bytes + at, length - at);
        if (put >= 0) at += (size_t)put;
        else if (errno == EAGAIN) poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, -1);
        else if (errno != EINTR) return failed(js, "write", NULL);
    }
    return JS_UNDEFINED;
}

/* send(fd, buffer, offset, length): what goes without waiting; how much that was */
static JSValue js_send(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    size_t length;
    const uint8_t *bytes = bytes_of(js, argv + 1, &length);
    if (!bytes && length > 0) return JS_EXCEPTION;
    ssize_t put = send(int_of(js, argv[0]), bytes, length, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (put < 0 && errno != EAGAIN) return failed(js, "send", NULL);
    return JS_NewInt32(js, put < 0 ? 0 : (int32_t)put);
}

static JSValue js_open(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    const char *path = JS_ToCString(js, argv[0]);
    if (!path) return JS_EXCEPTION;
    int fd = open(path, int_of(js, argv[1]) | O_CLOEXEC);
    JSValue result = fd < 0 ? failed(js, "open", path) : JS_NewInt32(js, fd);
    JS_FreeCString(js, path);
    return result;
}

static JSValue js_connect(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    const char *path = JS_ToCString(js, argv[0]);
    if (!path) return JS_EXCEPTION;
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    JSValue result;
    int fd = -1;
    is_committed = 1;
    if (strlen(path) >= sizeof address.sun_path) errno = ENAMETOOLONG;
    else {
        strcpy(address.sun_path, path);
        fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    }
    if (fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) == 0) result = JS_NewInt32(js, fd);
    else {
        result = failed(js, "connect", path);
        if (fd >= 0) close(fd);
    }
    JS_FreeCString(js, path);
    return result;
}

static JSValue js_receive(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    static uint8_t bytes[READ_MAX];
    ssize_t got = read(int_of(js, argv[0]), bytes, sizeof bytes);
    return got < 0 ? failed(js, "read", NULL) : JS_NewArrayBufferCopy(js, bytes, (size_t)got);
}

static JSValue js_close(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    close(int_of(js, argv[0]));
    return JS_UNDEFINED;
}

/* poll(descriptors, milliseconds): those that can be read, or written where ~fd was given; -1 waits for ever */
static JSValue js_poll(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    JSValue length = JS_GetPropertyStr(js, argv[0], "length");
    int count = int_of(js, length);
    struct pollfd *polled = calloc((size_t)count + 1, sizeof *polled);
    if (!polled) return JS_ThrowOutOfMemory(js);
    for (int at = 0; at < count; at++) {
        JSValue fd = JS_GetPropertyUint32(js, argv[0], (uint32_t)at);
        int value = int_of(js, fd);
        polled[at] = (struct pollfd){.fd = value < 0 ? ~value : value, .events = value < 0 ? POLLOUT : POLLIN};
    }
    JSValue ready = JS_NewArray(js);
    /* Signals are blocked until the wait begins, so that none arrives unnoticed just before it. */
    sigset_t all, before;
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, &before);
    int ms = caught ? 0 : int_of(js, argv[1]);
    struct timespec limit = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000L};
    int status = ppoll(polled, (nfds_t)count, ms < 0 ? NULL : &limit, &before);
    sigprocmask(SIG_SETMASK, &before, NULL);
    uint32_t found = 0;
    for (int at = 0; status > 0 && at < count; at++)
        if (polled[at].revents) JS_SetPropertyUint32(js, ready, found++, JS_NewInt32(js, polled[at].events == POLLOUT ? ~polled[at].fd : polled[at].fd));
    free(polled);
    return ready;
}

/* Whether standard input is at its end. Reads nothing, because Node may read it later. A pipe gets a moment to close. */
static JSValue js_input_ended(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc, (void)argv;
    struct stat input;
    int length = 1;
    if (fstat(0, &input) < 0) return JS_FALSE;
    if (S_ISREG(input.st_mode)) length = lseek(0, 0, SEEK_CUR) < input.st_size;
    else if (S_ISCHR(input.st_mode)) length = input.st_rdev != makedev(1, 3);
    else if (poll(&(struct pollfd){.fd = 0, .events = POLLIN}, 1, INPUT_WAIT_MS) <= 0 || ioctl(0, FIONREAD, &length) < 0) length = 1;
    return JS_NewBool(js, length == 0);
}

static void on_signal(int number) {
    caught |= 1u << number;
}

/* catchSignal(number, isCaught) */
static JSValue js_catch_signal(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    struct sigaction action = {.sa_handler = JS_ToBool(js, argv[1]) ? on_signal : SIG_DFL};
    sigaction(int_of(js, argv[0]), &action, NULL);
    return JS_UNDEFINED;
}

/* The signals that came since the last call, as bits. */
static JSValue js_caught(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc, (void)argv;
    uint32_t came = __atomic_exchange_n(&caught, 0, __ATOMIC_SEQ_CST);
    return JS_NewUint32(js, came);
}

static JSValue js_now(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc, (void)argv;
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return JS_NewFloat64(js, (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6);
}

/* terminal(fd): [columns, rows], or undefined when it is no terminal */
static JSValue js_terminal(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    int fd = int_of(js, argv[0]);
    struct winsize size = {0};
    if (!isatty(fd)) return JS_UNDEFINED;
    ioctl(fd, TIOCGWINSZ, &size);
    JSValue result = JS_NewArray(js);
    JS_SetPropertyUint32(js, result, 0, JS_NewInt32(js, size.ws_col));
    JS_SetPropertyUint32(js, result, 1, JS_NewInt32(js, size.ws_row));
    return result;
}

static JSValue js_encode(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    size_t length;
    const char *text = JS_ToCStringLen(js, &length, argv[0]);
    if (!text) return JS_EXCEPTION;
    JSValue result = JS_NewArrayBufferCopy(js, (const uint8_t *)text, length);
    JS_FreeCString(js, text);
    return result;
}

static JSValue js_decode(JSContext *js, JSValueConst self, int argc, JSValueConst *argv) {
    (void)self, (void)argc;
    size_t length;
    const uint8_t *bytes = bytes_of(js, argv, &length);
    return bytes || length == 0 ? JS_NewStringLen(js, (const char *)bytes, length) : JS_EXCEPTION;
}

static void add(JSContext *js, JSValue host, const char *name, JSCFunction *function, int arity) {
    JS_SetPropertyStr(js, host, name, JS_NewCFunction(js, function, name, arity));
}

static JSValue new_host(JSContext *js, int argc, char **argv) {
    JSValue host = JS_NewObject(js), args = JS_NewArray(js), env = JS_NewObject(js);
    for (int at = 0; at < argc; at++) JS_SetPropertyUint32(js, args, (uint32_t)at, JS_NewString(js, argv[at]));
    for (char **entry = environ; *entry; entry++) {
        const char *equals = strchr(*entry, '=');
        if (!equals) continue;
        JSAtom name = JS_NewAtomLen(js, *entry, (size_t)(equals - *entry));
        JS_SetProperty(js, env, name, JS_NewString(js, equals + 1));
        JS_FreeAtom(js, name);
    }
    JS_SetPropertyStr(js, host, "args", args);
    JS_SetPropertyStr(js, host, "env", env);
    JS_SetPropertyStr(js, host, "uid", JS_NewInt32(js, (int32_t)geteuid()));
    add(js, host, "handOver", js_hand_over, 0);
    add(js, host, "exit", js_exit, 1);
    add(js, host, "readFile", js_read_file, 1);
    add(js, host, "mode", js_mode, 2);
    add(js, host, "access", js_access, 2);
    add(js, host, "write", js_write, 4);
    add(js, host, "send", js_send, 4);
    add(js, host, "open", js_open, 2);
    add(js, host, "connect", js_connect, 1);
    add(js, host, "receive", js_receive, 1);
    add(js, host, "close", js_close, 1);
    add(js, host, "poll", js_poll, 2);
    add(js, host, "inputEnded", js_input_ended, 0);
    add(js, host, "catchSignal", js_catch_signal, 2);
    add(js, host, "caught", js_caught, 0);
    add(js, host, "now", js_now, 0);
    add(js, host, "terminal", js_terminal, 1);
    add(js, host, "encode", js_encode, 1);
    add(js, host, "decode", js_decode, 3);
    return host;
}

static int compile(JSRuntime *runtime, JSContext *js, const char *from, const char *to) {
    FILE *source = fopen(from, "rb"), *target = fopen(to, "wb");
    if (!source || !target) return perror("incus-quick"), 1;
    static char text[16 << 20];
    size_t length = fread(text, 1, sizeof text - 1, source), size;
    JS_SetStripInfo(runtime, JS_STRIP_DEBUG);
    JSValue code = JS_Eval(js, text, length, "incus", JS_EVAL_TYPE_GLOBAL | JS_EVAL_FLAG_COMPILE_ONLY);
    if (JS_IsException(code)) {
        fprintf(stderr, "%s\n", JS_ToCString(js, JS_GetException(js)));
        return 1;
    }
    const uint8_t *bytes = JS_WriteObject(js, &size, code, JS_WRITE_OBJ_BYTECODE);
    return !bytes || fwrite(bytes, 1, size, target) != size || fclose(target) != 0;
}

/* What goes wrong in a command is printed by the command. What arrives here is a fault of this program. */
static _Noreturn void broken(JSContext *js) {
    const char *text = JS_ToCString(js, JS_GetException(js));
    fprintf(stderr, "Error: %s\n", text ? text : "incus-quick failed");
    _exit(1);
}

/* Whether it can be one of the commands in WORDS. The code decides; this spares others the time. */
static int is_for_us(int argc, char **argv) {
    for (int at = 4; at < argc; at++) {
        char word[64];
        if (strcmp(argv[at], "--project") == 0) at++;
        else if (argv[at][0] != '-') return snprintf(word, sizeof word, " %s ", argv[at]) < (int)sizeof word && strstr(WORDS, word) != NULL;
    }
    return 0;
}

/* Opens /dev/null for each closed standard stream, as Node and Go do. Otherwise the next file or socket would become that stream. */
static void fill_standard_streams(void) {
    for (int fd = 0; fd <= 2; fd++)
        if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDWR) != fd) _exit(1);
}

/* Each instance of "incus stop" takes a connection. Node and Go raise this limit, too. */
static void raise_file_limit(void) {
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) < 0) return;
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
}

int main(int argc, char **argv) {
    int is_compiler = argc == 4 && strcmp(argv[1], "--compile") == 0;
    if (argc < 4) return fprintf(stderr, "incus-quick: is started by incus\n"), 2;
    node_argv = argv + 2;
    fill_standard_streams();
    if (!is_compiler && !is_for_us(argc, argv)) hand_over();
    JSRuntime *runtime = JS_NewRuntime();
    JS_SetGCThreshold(runtime, FIRST_COLLECTION_BYTES);
    JSContext *js = JS_NewContext(runtime);
    if (is_compiler) return compile(runtime, js, argv[2], argv[3]);
    signal(SIGPIPE, SIG_IGN);
    int fd = open(argv[1], O_RDONLY | O_CLOEXEC);
    struct stat file;
    const uint8_t *bytes = fd < 0 || fstat(fd, &file) < 0 ? MAP_FAILED : mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
    if (bytes == MAP_FAILED) hand_over();
    close(fd);
    raise_file_limit();
    JSValue global = JS_GetGlobalObject(js);
    JS_SetPropertyStr(js, global, "host", new_host(js, argc - 4, argv + 4));
    JSValue code = JS_ReadObject(js, bytes, (size_t)file.st_size, JS_READ_OBJ_BYTECODE);
    /* The second reference keeps QuickJS from freeing the code that has run, which takes a tenth of a short command. */
    if (JS_IsException(code) || JS_IsException(JS_EvalFunction(js, JS_DupValue(js, code)))) broken(js);
    JSValue turn = JS_GetPropertyStr(js, global, "turn");
    for (;;) {
        int done;
        while ((done = JS_ExecutePendingJob(runtime, NULL)) > 0);
        if (done < 0 || JS_IsException(JS_Call(js, turn, JS_UNDEFINED, 0, NULL))) broken(js);
    }
}
