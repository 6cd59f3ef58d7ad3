import java.lang.instrument.ClassFileTransformer;
import java.security.ProtectionDomain;
import org.objectweb.asm.*;
import org.objectweb.asm.commons.GeneratorAdapter;

/** Redirects calls in Kafka's test classes to {@link StandIns} when the classes are loaded. */
class Rewriter implements ClassFileTransformer {
    static final String TWO_OBJECTS = "(Ljava/lang/Object;Ljava/lang/Object;)";

    public byte[] transform(ClassLoader loader, String type, Class<?> redefined, ProtectionDomain domain, byte[] code) {
        if (redefined != null || type == null || !type.matches("(org/apache/)?kafka/.*Test.*")) return null;
        ClassWriter writer = new ClassWriter(ClassWriter.COMPUTE_MAXS);
        new ClassReader(code).accept(new ClassVisitor(Opcodes.ASM9, writer) {
            public MethodVisitor visitMethod(int access, String name, String descriptor, String signature, String[] exceptions) {
                MethodVisitor next = super.visitMethod(access, name, descriptor, signature, exceptions);
                if (!StandIns.HELPERS.contains(name) && !(name.equals("produceData") && descriptor.contains("TopicIdPartition;I)")))
                    return new Calls(next, type);
                replaceBody(new GeneratorAdapter(next, access, name, descriptor));
                return null;
            }
        }, 0);
        return writer.toByteArray();
    }

    static void replaceBody(GeneratorAdapter method) {
        method.visitCode();
        method.push(method.getName());
        method.loadArgArray();
        method.visitMethodInsn(Opcodes.INVOKESTATIC, "StandIns", "helper", "(Ljava/lang/String;[Ljava/lang/Object;)Ljava/lang/Object;", false);
        if (method.getReturnType().equals(Type.VOID_TYPE)) method.pop(); else method.unbox(method.getReturnType());
        method.returnValue();
        method.endMethod();
    }

    static class Calls extends MethodVisitor {
        final boolean namesBrokerZero;

        Calls(MethodVisitor next, String type) {
            super(Opcodes.ASM9, next);
            namesBrokerZero = type.endsWith("/ConfigCommandIntegrationTest");
        }

        /** Esker's broker ids start at 1. */
        public void visitLdcInsn(Object constant) {
            super.visitLdcInsn(namesBrokerZero && constant.equals("0") ? "1" : constant);
        }

        public void visitMethodInsn(int opcode, String owner, String name, String descriptor, boolean isInterface) {
            if (owner.endsWith("/SocketServer") && name.equals("boundPort"))
                super.visitMethodInsn(Opcodes.INVOKESTATIC, "StandIns", name, TWO_OBJECTS + "I", false);
            else if (owner.endsWith("/Assertions") && name.equals("assertEquals") && descriptor.equals(TWO_OBJECTS + "V"))
                super.visitMethodInsn(opcode, "StandIns", name, descriptor, false);
            else
                super.visitMethodInsn(opcode, owner, name, descriptor, isInterface);
        }
    }
}
