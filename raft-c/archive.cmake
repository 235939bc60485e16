# Copies the one object that has Quorate's code from cargo's archive FROM to the archive TO.
#
# The other objects are Rust's own memcpy, floating-point helpers and parts of libm. The linker would
# prefer them to those of the C library, for the whole program.

function(run)
  execute_process(COMMAND ${ARGN} RESULT_VARIABLE result OUTPUT_VARIABLE output)
  if(NOT result EQUAL 0)
    message(FATAL_ERROR "${ARGN}: ${result}")
  endif()
  set(output ${output} PARENT_SCOPE)
endfunction()

if(IS_WHOLE)
  run(${CMAKE_COMMAND} -E copy_if_different ${FROM} ${TO})
  return()
endif()
run(${AR} t ${FROM})
string(REGEX MATCHALL "raft_c[^\r\n]*\\.o" object "${output}")
list(LENGTH object count)
if(NOT count EQUAL 1)
  message(FATAL_ERROR "Quorate must be one object; remove `lto` and `codegen-units` from RUSTFLAGS")
endif()
run(${AR} x ${FROM} ${object})
if(OBJCOPY AND RUST_TARGET MATCHES "-none-")
  # The objects of a bare-metal GCC lack this note, and GNU ld warns if only some have it.
  run(${OBJCOPY} --remove-section=.note.GNU-stack ${object})
elseif(OBJCOPY AND RUST_TARGET MATCHES "-linux-")
  # Rust's standard library exports these, and another Rust library of the program would too.
  run(${OBJCOPY} --wildcard --localize-symbol=_R* --localize-symbol=_ZN* --localize-symbol=rust_* ${object})
endif()
file(REMOVE ${TO}.new)
run(${AR} rcs ${TO}.new ${object})
# The program is linked again only if the library has changed.
run(${CMAKE_COMMAND} -E copy_if_different ${TO}.new ${TO})
file(REMOVE ${object} ${TO}.new)
